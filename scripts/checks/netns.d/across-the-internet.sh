# shellcheck shell=bash
# The tutorial "Across the internet", as printed.

# shellcheck source=scripts/checks/netns.d/tools/team.sh
. "$TOOLS/team.sh"
# shellcheck source=scripts/checks/netns.d/tools/tutorial.sh
. "$TOOLS/tutorial.sh"
site 0
site 3
laptop ann 0 2
laptop ben 3 2
tutorial docs/tutorial/internet.md
cmp "$W/ann/report.txt" "$W/ben/report.txt"
echo "two laptops behind routers exchange messages, posts, mail and a file"
