# One replica of callsign or, with `--entrypoint callsign`, the command and its gateway.
#
#   docker build --tag callsign --file deploy/container/Dockerfile .
#   docker run --rm --publish 127.0.0.1:8101:8101 callsign --http 0.0.0.0:8101 --insecure
#
# Without options, the replica listens only inside its container. It runs as an unprivileged user,
# and writes only to /var/lib/callsignd. See docs/operations/setup.md, "Docker".
FROM debian:trixie AS build
WORKDIR /src
# Debian 13 has no libraft 0.15. install-deps gets it with get-libraft, for static linking.
COPY tools/dependencies tools/get-libraft tools/install-deps tools/unpack-deb tools/
RUN tools/install-deps build
COPY . .
RUN ./autogen.sh \
    && mkdir -p build/release \
    && cd build/release \
    && ../../configure --prefix=/usr --sysconfdir=/etc --localstatedir=/var --disable-tests \
    && make -j"$(nproc)" \
    && make install-strip DESTDIR=/image
# COPY would keep the modes of the checkout, which may be private.
RUN install deploy/container/hold-on-failure deploy/container/prepare-secrets /image/usr/bin

FROM debian:trixie-slim
# curl serves health checks, and openssl makes the certificates for compose.yaml.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends \
        ca-certificates curl libcurl3t64-gnutls libgnutls30t64 libmicrohttpd12t64 libuv1t64 openssl \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --system --uid 65532 --home-dir /var/lib/callsignd --shell /usr/sbin/nologin callsignd \
    && install -d -o callsignd -g callsignd -m 0700 /var/lib/callsignd
COPY --from=build /image/usr/ /usr/
USER 65532
ENV CALLSIGN_DATA_DIR=/var/lib/callsignd
# Set this to the name of the machine. While it is empty, a replica reports no host, and not the id
# of its container, with which `callsign drain` would overlook it.
ENV CALLSIGN_HOLDER_HOST=""
VOLUME /var/lib/callsignd
EXPOSE 7101 8101
STOPSIGNAL SIGTERM
# A restart does not help a cluster that cannot commit, and would cost its locks.
HEALTHCHECK --interval=5s --timeout=3s --start-period=60s CMD ["callsign", "health", "--has-leader", "--timeout", "2"]
ENTRYPOINT ["callsignd"]
