# The build context needs the package's tarball, which `npm pack` writes.
FROM node:26-slim
COPY kvraft-*.tgz /tmp/package/
RUN set -- /tmp/package/*.tgz; [ $# -eq 1 ] && [ -f "$1" ] || { echo "put exactly one kvraft-*.tgz beside the Dockerfile, not: $*" >&2; exit 1; }
RUN npm install --global --ignore-scripts --no-audit --no-fund /tmp/package/*.tgz
RUN install -d -o node -g node -m 700 /var/lib/kvraft

# The id of the user "node". Kubernetes can verify runAsNonRoot only for a number.
USER 1000:1000
ENV KVRAFT_DATA_DIR=/var/lib/kvraft
# All addresses of IPv4 and IPv6. The HTTP port follows this.
ENV KVRAFT_BIND_HOST=::
ENV KVRAFT_HTTP_PORT=8001
ENV KVRAFT_EXPOSE_METRICS=true
VOLUME /var/lib/kvraft
EXPOSE 7001 8001

HEALTHCHECK --interval=10s --start-period=60s CMD ["node", "-e", "fetch(`http://127.0.0.1:${process.env.KVRAFT_HTTP_PORT}/readyz`).then(({ ok }) => process.exit(ok ? 0 : 1))"]
# Without a shell in between, the node receives SIGTERM and transfers leadership.
ENTRYPOINT ["kvraft"]
CMD ["serve"]
