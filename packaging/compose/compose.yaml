# The owner of a private overlay. For a member, replace OVERLANE_PRIVATE with OVERLANE_TICKET, and remove the ports.
#
#   docker compose up -d
#   docker compose exec overlane overlane invite --url http://PUBLIC_ADDRESS:7420
services:
  overlane:
    image: overlane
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
    read_only: true
    cap_drop: [ALL]
    restart: unless-stopped
    stop_grace_period: 30s

volumes:
  home:
