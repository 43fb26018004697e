# The manual as a site. tools/build-site builds it.
site_name: callsign
docs_dir: docs # the hooks add the pages outside of it, so all paths below begin at the top
site_dir: build/site
hooks:
  - tools/site/hooks.py

strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false # the default fonts come from Google
  features:
    - navigation.footer
    - navigation.prune
    - navigation.tabs
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
plugins:
  - search
  - offline
markdown_extensions:
  - toc:
      permalink: true

not_in_nav: |
  /docs/decisions/0*.md
  *.source.md

nav:
  - Start:
      - Overview: README.md
      - Contents: docs/README.md
      - docs/alternatives.md
      - docs/tutorial.md
      - docs/concepts.md
      - docs/install.md
  - Run a service:
      - docs/run.md
      - Services under systemd: docs/operations/services.md
      - docs/containers.md
      - docs/jobs.md
      - docs/operations/singletons.md
      - docs/operations/maintenance.md
      - docs/run-reference.md
      - docs/operations/singletons-reference.md
  - Write a program:
      - docs/locks.md
      - Clients:
          - Overview: client/README.md
          - C: client/c/README.md
          - Go: client/go/README.md
          - Python: client/python/README.md
          - Node.js: client/node/README.md
          - Java: client/java/README.md
          - Erlang and Elixir: client/erlang/README.md
      - docs/election-over-http.md
      - docs/blocks.md
      - docs/failover-testing.md
      - docs/drill-rules.md
      - Consul's clients:
          - docs/consul.md
          - docs/consul/services.md
          - docs/consul/recipes.md
          - docs/consul/limits.md
      - lunatic:
          - docs/lunatic.md
          - lunatic/guest/README.md
  - Operate the cluster:
      - Overview: docs/operations/README.md
      - docs/operations/production.md
      - docs/operations/setup.md
      - docs/operations/sizing.md
      - docs/operations/sharing.md
      - docs/operations/kubernetes.md
      - docs/operations/configuration.md
      - docs/operations/security.md
      - docs/operations/own-certificates.md
      - docs/operations/members.md
      - docs/operations/backup-and-upgrade.md
      - docs/operations/monitoring.md
      - docs/operations/alerts.md
      - docs/operations/troubleshooting.md
      - docs/operations/recovery.md
      - The gateway for Consul:
          - docs/consul/operations.md
          - docs/consul/keys.md
      - docs/operations/lunatic.md
  - Reference:
      - docs/man/callsign.md
      - docs/man/callsignd.md
      - docs/man/libcallsign.md
      - HTTP API:
          - Overview: docs/api.md
          - docs/api/conventions.md
          - docs/api/names.md
          - docs/api/nodes.md
          - docs/api/claims.md
          - docs/api/locks.md
          - docs/api/singletons.md
          - docs/api/drains.md
          - docs/api/values.md
          - docs/api/watch.md
          - docs/api/environments.md
          - docs/api/cluster.md
          - docs/api/credentials.md
          - docs/api/backups.md
          - docs/api/monitoring.md
          - docs/api/lunatic.md
      - docs/errors.md
      - docs/operations/log-events.md
      - docs/safety.md
      - docs/performance.md
      - docs/compatibility.md
      - CHANGELOG.md
      - SECURITY.md
  - Internals:
      - docs/internals/architecture.md
      - CONTRIBUTING.md
      - docs/internals/testing.md
      - docs/internals/benchmarks.md
      - docs/internals/glossary.md
      - Replicas:
          - docs/internals/protocol.md
          - docs/internals/files.md
          - docs/internals/data-directory.md
          - docs/internals/libraft.md
          - docs/internals/limits.md
          - docs/internals/metrics.md
      - Clients:
          - docs/internals/clients.md
          - docs/internals/erlang.md
      - The gateway:
          - docs/internals/gateway.md
          - docs/internals/catalog.md
      - Kubernetes:
          - docs/internals/kubernetes.md
          - docs/internals/pods.md
      - docs/decisions/README.md
