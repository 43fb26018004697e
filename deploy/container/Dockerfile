# One replica of callsign or, with the command `callsign gateway`, a gateway for Consul's clients.
#
#   docker build -t callsign -f deploy/container/Dockerfile .
#
# The image holds the daemon, the command and the libraries they need; it runs
# as a user without rights, writes to /var/lib/callsignd only, and stops in
# order on SIGTERM (leadership handed over, requests answered).
FROM debian:bookworm AS build
WORKDIR /src
COPY tools/dependencies tools/dependencies
COPY tools/install-deps tools/install-deps
RUN tools/install-deps build
COPY . .
RUN ./autogen.sh \
    && mkdir -p build/release \
    && cd build/release \
    && ../../configure --prefix=/usr --sysconfdir=/etc --localstatedir=/var --disable-tests \
    && make -j"$(nproc)" \
    && make install-strip DESTDIR=/image

FROM debian:bookworm-slim
RUN apt-get update \
    && apt-get install --yes --no-install-recommends \
        libcurl3-gnutls libgnutls30 libmicrohttpd12 libraft2 libuv1 \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --system --uid 65532 --home-dir /var/lib/callsignd --shell /usr/sbin/nologin callsignd \
    && install -d -o callsignd -g callsignd -m 0700 /var/lib/callsignd
COPY --from=build /image/usr/ /usr/
COPY deploy/container/hold-on-failure /usr/bin/hold-on-failure
USER 65532
ENV CALLSIGN_DATA_DIR=/var/lib/callsignd
VOLUME /var/lib/callsignd
EXPOSE 7101 8101
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=3s --start-period=10s CMD ["callsign", "health", "--timeout", "2"]
ENTRYPOINT ["callsignd"]
