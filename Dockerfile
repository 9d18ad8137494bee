FROM python:3.15-slim AS base

# The dependencies have their own layer, because they change less often than the code.
WORKDIR /src
COPY pyproject.toml constraints.txt ./
RUN python -c 'import tomllib; project = tomllib.load(open("pyproject.toml", "rb"))["project"]; \
        print(*project["dependencies"], \
            *(each for extra in ("tracing", "s3", "encryption") for each in project["optional-dependencies"][extra]), sep="\n")' > requirements.txt \
    && pip install --no-cache-dir --disable-pip-version-check --constraint constraints.txt --requirement requirements.txt
COPY README.md LICENSE supervisord.conf ./
COPY services services
# Process 1 drops a signal that it does not handle, but keeps a blocked one: `env` blocks until Quorate has its handlers.
RUN pip install --no-cache-dir --disable-pip-version-check --no-deps . \
    && sed -i '1s|^#!|#!/usr/bin/env -S --block-signal=TERM,INT |' /usr/local/bin/quorate \
    && groupadd --system --gid 2379 quorate \
    && useradd --system --uid 2379 --gid quorate --home-dir /var/lib/quorate --no-create-home quorate \
    && install --directory --mode 0700 --owner quorate --group quorate /var/lib/quorate \
    && printf '#!/bin/sh\nexec quorate supervisorctl "$@"\n' > /usr/local/bin/supervisorctl \
    && rm -rf /src/*

# In the place of etcd's image (`docker build --target etcd`): its programs, its user root, and no entry point.
FROM base AS etcd
RUN cd /usr/local/bin && ln -s quorate etcd && ln -s quoratectl etcdctl && ln -s quorateutl etcdutl
WORKDIR /var/lib/etcd
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]

FROM base
USER quorate
WORKDIR /var/lib/quorate
VOLUME /var/lib/quorate
EXPOSE 2379 2380
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=10s --start-period=30s --retries=3 \
    CMD ["python", "-m", "quorate.node.check", "--serializable"]
ENTRYPOINT ["quorate"]
CMD ["--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://127.0.0.1:2379"]
