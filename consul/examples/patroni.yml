# Patroni on callsign. On each database host, run `callsign gateway --services-file FILE`, and
# `patroni patroni.yml` with these variables:
#
#   PATRONI_NAME=pg1
#   PATRONI_RESTAPI_LISTEN=10.0.0.1:8008     PATRONI_RESTAPI_CONNECT_ADDRESS=10.0.0.1:8008
#   PATRONI_POSTGRESQL_LISTEN=10.0.0.1:5432  PATRONI_POSTGRESQL_CONNECT_ADDRESS=10.0.0.1:5432
#   PATRONI_POSTGRESQL_DATA_DIR=/var/lib/postgresql/demo
#   PATRONI_SUPERUSER_PASSWORD=...           PATRONI_REPLICATION_PASSWORD=...
#   PATRONI_RESTAPI_USERNAME=...             PATRONI_RESTAPI_PASSWORD=...
scope: demo

consul:
  host: 127.0.0.1:8500
  register_service: true # as the service `demo`, with the tag `primary` or `replica`

bootstrap:
  dcs:
    # A primary that cannot renew its session steps down before the session ends, provided that
    # loop_wait + 2 * retry_timeout <= ttl.
    ttl: 20
    loop_wait: 2
    retry_timeout: 9
    synchronous_mode: true # only a standby with all commits is promoted
    postgresql:
      use_pg_rewind: true
  initdb: [data-checksums]

# Only a watchdog stops a primary whose Patroni is frozen. Set `required` if the host has one.
watchdog:
  mode: "off"

postgresql:
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator}
  basebackup: {checkpoint: fast}
  parameters:
    unix_socket_directories: "" # only TCP
  pg_hba:
    - host all all samenet scram-sha-256
    - host replication replicator samenet scram-sha-256
