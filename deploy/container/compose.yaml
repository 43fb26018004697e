# Three replicas on one machine, with TLS and tokens. This needs only Docker with Compose:
#
#   cd deploy/container
#   echo "CALLSIGN_HOLDER_HOST=$(hostname)" >>.env
#   docker compose up --build --wait
#   docker compose run --rm client doctor
#
# The first start creates the credentials in ./secrets, and the replicas follow each change there.
# For example, this prints a new token:
#
#   docker compose run --rm -T setup callsignd token new secrets/tokens shop write
#
# See docs/operations/setup.md, "Three replicas with Compose".

# No "image": services that build the same tag at the same time fail with "already exists".
x-container: &container
  build:
    context: ../..
    dockerfile: deploy/container/Dockerfile
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-replica: &replica
  <<: *container
  depends_on:
    setup: {condition: service_completed_successfully}
  restart: unless-stopped
  # Prevents a restart after the exit statuses 2, 4 and 5, like the unit for systemd.
  entrypoint: [hold-on-failure, callsignd]
  stop_grace_period: 45s
  ulimits:
    nofile: 65536
  networks: [replicas]
  healthcheck:
    test:
      - CMD
      - callsign
      - health
      - --has-leader
      - --timeout=2
      - --endpoint=https://localhost:8101
      - --ca=/etc/callsignd/ca.crt
      - --token-file=/etc/callsignd/health.token
    interval: 5s
    timeout: 3s
    start_period: 60s

x-environment: &environment
  # The name of this machine, for `callsign drain`.
  CALLSIGN_HOLDER_HOST: &host "${CALLSIGN_HOLDER_HOST:-}"
  CALLSIGN_PEER: "[::]:7101"
  CALLSIGN_PEER_CA: /etc/callsignd/ca.crt
  CALLSIGN_HTTP: "[::]:8101"
  CALLSIGN_HTTP_CERT: /etc/callsignd/http.crt
  CALLSIGN_HTTP_KEY: /etc/callsignd/http.key
  CALLSIGN_TOKENS: /etc/callsignd/tokens
  CALLSIGN_INITIAL_CLUSTER: 1=callsign-1:7101,2=callsign-2:7101,3=callsign-3:7101

# The groups are those of prepare-secrets. With them, a replica reads its own key, but neither that
# of another replica, nor that of the CA, nor the admin token. With SELinux, "z" lets the
# containers share a mounted directory.
services:
  setup:
    <<: *container
    user: "0"
    cap_add: [CHOWN, DAC_OVERRIDE, FOWNER, FSETID]
    network_mode: none
    entrypoint: [env]
    command: [prepare-secrets]
    healthcheck: {disable: true}
    working_dir: /mnt
    volumes:
      - ./:/mnt/project:ro,z
      - ./secrets:/mnt/secrets:z
  callsign-1:
    <<: *replica
    environment:
      <<: *environment
      CALLSIGN_ID: "1"
      CALLSIGN_PEER_CERT: /etc/callsignd/replica-1.crt
      CALLSIGN_PEER_KEY: /etc/callsignd/replica-1.key
    group_add: ["65532", "65501"]
    ports: ["127.0.0.1:8101:8101"]
    volumes:
      - data-1:/var/lib/callsignd
      - ./secrets:/etc/callsignd:ro,z
  callsign-2:
    <<: *replica
    environment:
      <<: *environment
      CALLSIGN_ID: "2"
      CALLSIGN_PEER_CERT: /etc/callsignd/replica-2.crt
      CALLSIGN_PEER_KEY: /etc/callsignd/replica-2.key
    group_add: ["65532", "65502"]
    ports: ["127.0.0.1:8102:8101"]
    volumes:
      - data-2:/var/lib/callsignd
      - ./secrets:/etc/callsignd:ro,z
  callsign-3:
    <<: *replica
    environment:
      <<: *environment
      CALLSIGN_ID: "3"
      CALLSIGN_PEER_CERT: /etc/callsignd/replica-3.crt
      CALLSIGN_PEER_KEY: /etc/callsignd/replica-3.key
    group_add: ["65532", "65503"]
    ports: ["127.0.0.1:8103:8101"]
    volumes:
      - data-3:/var/lib/callsignd
      - ./secrets:/etc/callsignd:ro,z
  # It depends on no other service, so that it starts no replica that you have stopped.
  client:
    <<: *container
    profiles: [client]
    entrypoint: [callsign]
    healthcheck: {disable: true}
    environment:
      CALLSIGN_ENDPOINTS: https://callsign-1:8101,https://callsign-2:8101,https://callsign-3:8101
      CALLSIGN_CA: /etc/callsignd/ca.crt
      CALLSIGN_TOKEN_FILE: /etc/callsignd/admin.token
      CALLSIGN_HOLDER_HOST: *host
    group_add: ["65532", "65500"]
    networks: [replicas]
    volumes:
      - ./secrets:/etc/callsignd:ro,z

networks:
  replicas:

volumes:
  data-1:
  data-2:
  data-3:
