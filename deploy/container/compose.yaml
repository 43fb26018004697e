# Three replicas on one machine, with TLS and tokens:
#
#   cd deploy/container
#   umask 077
#   ../make-certificates secrets replica 1 2 3
#   ../make-certificates secrets http localhost 127.0.0.1 callsign-1 callsign-2 callsign-3
#   callsignd token new secrets/tokens health read  > secrets/health.token
#   callsignd token new secrets/tokens admin  admin > secrets/admin.token
#   sudo chown 65532 secrets/replica-*.key secrets/http.key secrets/tokens secrets/health.token
#   docker-compose up --build
#   callsign doctor --endpoint https://localhost:8101 --ca secrets/ca.crt --token-file secrets/admin.token
#
# Their HTTP addresses are published on the machine's loopback only. Each
# replica is given its own key and no other's; ca.key and admin.token none of
# them. To renew the certificates: the two commands and chown again, and then
# docker-compose restart callsign-1, after it callsign-2, and callsign-3. A
# container that runs keeps the old files.

# No "image": services that build the same tag at the same time fail with "already exists".
x-replica: &replica
  build:
    context: ../..
    dockerfile: deploy/container/Dockerfile
  restart: unless-stopped
  # Prevents a restart after the exit statuses 2, 4 and 5, like the unit for systemd.
  entrypoint: [hold-on-failure, callsignd]
  stop_grace_period: 45s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    nofile: 65536
  networks: [replicas]
  healthcheck:
    test:
      - CMD
      - callsign
      - health
      - --timeout=2
      - --endpoint=https://localhost:8101
      - --ca=/etc/callsignd/ca.crt
      - --token-file=/etc/callsignd/health.token
    interval: 5s
    timeout: 3s
    start_period: 10s

x-environment: &environment
  CALLSIGN_PEER: "[::]:7101"
  CALLSIGN_PEER_CERT: /etc/callsignd/replica.crt
  CALLSIGN_PEER_KEY: /etc/callsignd/replica.key
  CALLSIGN_PEER_CA: /etc/callsignd/ca.crt
  CALLSIGN_HTTP: "[::]:8101"
  CALLSIGN_HTTP_CERT: /etc/callsignd/http.crt
  CALLSIGN_HTTP_KEY: /etc/callsignd/http.key
  CALLSIGN_TOKENS: /etc/callsignd/tokens
  CALLSIGN_INITIAL_CLUSTER: 1=callsign-1:7101,2=callsign-2:7101,3=callsign-3:7101

services:
  callsign-1:
    <<: *replica
    environment: {<<: *environment, CALLSIGN_ID: "1"}
    ports: ["127.0.0.1:8101:8101"]
    volumes:
      - data-1:/var/lib/callsignd
      - ./secrets/replica-1.crt:/etc/callsignd/replica.crt:ro
      - ./secrets/replica-1.key:/etc/callsignd/replica.key:ro
      - ./secrets/ca.crt:/etc/callsignd/ca.crt:ro
      - ./secrets/http.crt:/etc/callsignd/http.crt:ro
      - ./secrets/http.key:/etc/callsignd/http.key:ro
      - ./secrets/tokens:/etc/callsignd/tokens:ro
      - ./secrets/health.token:/etc/callsignd/health.token:ro
  callsign-2:
    <<: *replica
    environment: {<<: *environment, CALLSIGN_ID: "2"}
    ports: ["127.0.0.1:8102:8101"]
    volumes:
      - data-2:/var/lib/callsignd
      - ./secrets/replica-2.crt:/etc/callsignd/replica.crt:ro
      - ./secrets/replica-2.key:/etc/callsignd/replica.key:ro
      - ./secrets/ca.crt:/etc/callsignd/ca.crt:ro
      - ./secrets/http.crt:/etc/callsignd/http.crt:ro
      - ./secrets/http.key:/etc/callsignd/http.key:ro
      - ./secrets/tokens:/etc/callsignd/tokens:ro
      - ./secrets/health.token:/etc/callsignd/health.token:ro
  callsign-3:
    <<: *replica
    environment: {<<: *environment, CALLSIGN_ID: "3"}
    ports: ["127.0.0.1:8103:8101"]
    volumes:
      - data-3:/var/lib/callsignd
      - ./secrets/replica-3.crt:/etc/callsignd/replica.crt:ro
      - ./secrets/replica-3.key:/etc/callsignd/replica.key:ro
      - ./secrets/ca.crt:/etc/callsignd/ca.crt:ro
      - ./secrets/http.crt:/etc/callsignd/http.crt:ro
      - ./secrets/http.key:/etc/callsignd/http.key:ro
      - ./secrets/tokens:/etc/callsignd/tokens:ro
      - ./secrets/health.token:/etc/callsignd/health.token:ro

networks:
  replicas:

volumes:
  data-1:
  data-2:
  data-3:
