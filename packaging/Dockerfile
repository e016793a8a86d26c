# docker build --file packaging/Dockerfile --tag hyperscale .
FROM rust:1.100-slim-trixie AS build
RUN apt-get update && apt-get install --yes --no-install-recommends gcc libc6-dev make perl python3
WORKDIR /source
COPY . .
RUN packaging/notices.py > THIRD-PARTY-NOTICES.txt
RUN cargo build --profile dist --locked --features full -p hyperscale && mkdir /data

# No shell and no package manager; certificates of public authorities are there.
FROM gcr.io/distroless/cc-debian13:nonroot
COPY --from=build /source/target/dist/hyperscale /usr/bin/hyperscale
COPY --from=build /source/LICENSE /source/THIRD-PARTY-NOTICES.txt /usr/share/doc/hyperscale/
COPY --from=build --chown=nonroot:nonroot /data /var/lib/hyperscale
VOLUME /var/lib/hyperscale
# Gates answer there by default. Give managers and workers `--metrics 127.0.0.1:7780` to be checked
# too, and commands that end, such as `run`, `--no-healthcheck`.
HEALTHCHECK --interval=15s --timeout=5s --start-period=30s \
    CMD ["/usr/bin/hyperscale", "ping", "http://127.0.0.1:7780/livez"]
ENTRYPOINT ["/usr/bin/hyperscale"]
CMD ["--help"]
