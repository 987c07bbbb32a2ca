# The move server for the web game. It follows a folder that `ringrift publish` wrote; see docs/guide/stronger-players.md.
name: ringrift-serve

services:
  serve:
    build:
      context: ../..
      dockerfile: deploy/Containerfile
      args:
        TORCH_BUILD: cpu
    entrypoint: [tini, -s, --, ringrift, serve, --host=0.0.0.0, --probe-port=8761]
    # Requests through the published port come from the gateway of the container's network, whose address varies.
    command: [--follow=/champions, --public]
    ports: ["127.0.0.1:8760:8760"] # only this machine can connect
    volumes:
      - ${CHAMPIONS:?set it to the folder of the published champions}:/champions:ro,z
      - serve:/data # compiled kernels, and the last good champions
    healthcheck:
      test:
        - CMD
        - python3
        - -c
        - "from urllib.request import ProxyHandler, build_opener; build_opener(ProxyHandler({})).open('http://127.0.0.1:8761/readyz', timeout=5)"
      start_period: 5m
    read_only: true
    tmpfs: ["/tmp:exec,mode=1777"]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: unless-stopped
    stop_grace_period: 60s
    logging:
      driver: json-file
      options: {max-size: 10m, max-file: "3"}

volumes:
  serve:
