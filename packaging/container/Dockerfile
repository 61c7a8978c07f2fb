# docker build --tag corelane --file packaging/container/Dockerfile .
#
# packaging/image makes the same image without an engine. It reads what follows the last FROM, so each instruction there has
# a line of its own.

FROM rust:1-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo build --release --locked --package corelane
RUN apt-get update && apt-get install --yes --no-install-recommends python3
RUN packaging/container/root /image target/release/corelane

FROM scratch
COPY --from=build /image /
ENV PATH=/opt/kafka/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
LABEL org.opencontainers.image.title="Corelane"
LABEL org.opencontainers.image.description="Event broker that speaks Apache Kafka's protocol"
LABEL org.opencontainers.image.licenses="Apache-2.0"
USER 1000
EXPOSE 9092
VOLUME ["/var/lib/kafka/data"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/lib/kafka/dispatch"]
CMD ["/usr/lib/kafka/corelane", "start", "--from-environment"]
