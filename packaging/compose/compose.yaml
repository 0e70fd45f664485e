# The owner of a private overlay. For a member, replace OVERLANE_PRIVATE with OVERLANE_TICKET, and remove the ports.
#
#   docker compose up -d
#   docker compose exec overlane overlane invite --url http://PUBLIC_ADDRESS:7420
services:
  overlane:
    image: overlane
    pull_policy: build
    build:
      context: ../..
      dockerfile: packaging/Containerfile
    command: ["--require-private"]
    environment:
      OVERLANE_PRIVATE: "true"
    ports:
      - "7420:7420/tcp"
      - "24000:24000/udp"
    volumes:
      - home:/var/lib/overlane
      - ./config.toml:/var/lib/overlane/config.toml:ro
      - ./backups:/backups
    read_only: true
    cap_drop: [ALL]
    restart: unless-stopped
    stop_grace_period: 30s

  # An application, which answers requests in upper case. It reaches the node through the socket in the shared home.
  shout:
    image: overlane
    pull_policy: never
    command: ["recv", "--namespace", "shout", "--reply", "--exec", "tr a-z A-Z"]
    user: "7420"
    volumes:
      - home:/var/lib/overlane:ro
    network_mode: none
    depends_on:
      overlane:
        condition: service_healthy
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    restart: unless-stopped

volumes:
  home:
