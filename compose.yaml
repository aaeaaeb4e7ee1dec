# PD and three nodes on one machine. See docs/deploy/containers.md.
name: karst

# Compose builds the services at the same time, so each has a tag of its own. They share all layers.
x-node: &node
  build: .
  restart: unless-stopped
  stop_grace_period: 90s
  ulimits: { nofile: 65536 }
  # There is no TLS: the containers of this network, and the users of this machine, can read and change all data.
  environment: { KARST_ALLOW_PLAINTEXT: "1" }

x-store: &store
  <<: *node
  depends_on: { pd: { condition: service_healthy } }

services:
  pd:
    <<: *node
    image: karst
    hostname: pd
    # A request through the published port does not come from loopback, so the dashboard needs a token. The first start creates one.
    entrypoint:
      - sh
      - -ec
      - '[ -s .karst/status-token ] || (umask 077; head -c 32 /dev/urandom | base64 > .karst/status-token); exec karst "$$@"'
      - sh
    command: >-
      pd --name pd --client-urls http://pd:2379 --peer-urls http://pd:2380 --status-addr pd:20180 --data-dir data
      --status-token-file .karst/status-token --tidb-hosts 172.29.79.200
    ports: ["127.0.0.1:2380:20180"]
    # PD creates the cluster secret in this volume, and the stores read it.
    volumes: [pd:/var/lib/karst/data, secret:/var/lib/karst/.karst]

  # These nodes share one machine, so each has a single store. On a host of its own, leave --stores out.
  store-1:
    <<: *store
    hostname: store-1
    command: node --stores 1 --addr store-1:20160 --status-addr store-1:20180 --pd pd:2379 --data-dir data
    volumes: [store-1:/var/lib/karst/data, secret:/var/lib/karst/.karst:ro]

  store-2:
    <<: *store
    hostname: store-2
    command: node --stores 1 --addr store-2:20160 --status-addr store-2:20180 --pd pd:2379 --data-dir data
    volumes: [store-2:/var/lib/karst/data, secret:/var/lib/karst/.karst:ro]

  store-3:
    <<: *store
    hostname: store-3
    command: node --stores 1 --addr store-3:20160 --status-addr store-3:20180 --pd pd:2379 --data-dir data
    volumes: [store-3:/var/lib/karst/data, secret:/var/lib/karst/.karst:ro]

  tidb:
    profiles: [tidb]
    build: { context: ., target: tidb }
    hostname: tidb
    # PD accepts TiDB's placement rules from this address.
    networks: { default: { ipv4_address: 172.29.79.200 } }
    command: --store=tikv --path=pd:2379 --host=tidb --status-host=tidb --advertise-address=tidb
    ports: ["127.0.0.1:4000:4000"]
    restart: unless-stopped
    depends_on:
      store-1: { condition: service_healthy }
      store-2: { condition: service_healthy }
      store-3: { condition: service_healthy }

networks:
  default: { ipam: { config: [{ subnet: 172.29.79.0/24 }] } }

volumes: { secret: {}, pd: {}, store-1: {}, store-2: {}, store-3: {} }
