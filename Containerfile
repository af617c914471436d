# An image with the package installed. doc/start/install.md says how to run it.
FROM docker.io/library/golang:1.27-bookworm AS build
ARG VERSION
WORKDIR /src
COPY . .
RUN make packages

FROM docker.io/library/debian:bookworm-slim
# For archives in S3.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
RUN --mount=from=build,source=/src/dist,target=/dist dpkg -i /dist/*.deb
COPY packaging/entrypoint /usr/local/bin/
ENTRYPOINT ["/usr/local/bin/entrypoint"]
CMD ["--help"]
