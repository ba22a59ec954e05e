# The relay in a small image. From the root of the repository:
#
#   docker build -f ops/docker/Dockerfile -t posthaste:0.2.0 .

FROM rust:1.100-slim-bookworm AS build
# Python collects the manual. The others are for librdkafka.
RUN apt-get update && apt-get install -y --no-install-recommends g++ libssl-dev make pkg-config python3 zlib1g-dev
WORKDIR /src
# .dockerignore excludes rust-toolchain.toml, which would make rustup download another toolchain.
COPY . .
RUN cargo build --release --locked -p posthaste-cli --features full
# docs/, and the files that its pages link to.
RUN python3 ops/release/manual.py target/manual

FROM debian:bookworm-slim
# The base image can lack Debian's latest security fixes.
RUN apt-get update \
    && apt-get upgrade -y \
    && apt-get install -y --no-install-recommends ca-certificates libssl3 \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --system --uid 10001 --no-create-home posthaste
COPY --from=build /src/target/release/posthaste /usr/local/bin/posthaste
COPY --from=build /src/target/manual /usr/share/doc/posthaste
USER 10001
EXPOSE 9186
ENV POSTHASTE_HTTP=0.0.0.0:9186 POSTHASTE_LOG_FORMAT=json
# The relay is PID 1, and shuts down gracefully on SIGTERM.
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/bin/posthaste"]
CMD ["relay"]
