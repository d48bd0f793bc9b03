# An image of the command `millpond`, made of the tarball that `npm pack` writes: docs/containers.md.
# No engine has built it yet. tests/package/installed.long.ts runs its steps without one.
FROM node:26-bookworm-slim

# The image's user `node`, by number: Kubernetes cannot verify `runAsNonRoot` for a name.
USER 1000:1000
WORKDIR /home/node
COPY --chown=1000:1000 millpond-*.tgz millpond.tgz
# No compiler and no install script: the store runs on node:sqlite.
RUN npm install --prefix . --omit=optional --ignore-scripts --no-audit --no-fund ./millpond.tgz \
  && rm -rf millpond.tgz /home/node/.npm \
  && mkdir -m 700 data
ENV PATH=/home/node/node_modules/.bin:$PATH
VOLUME /home/node/data

# No shell and no npx stands in between, so SIGTERM reaches the node, and it hands its data over.
ENTRYPOINT ["millpond"]
CMD ["--help"]
