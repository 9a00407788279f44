# Built by hack/image.sh from mongod, a shell with a few tools, the libraries that they load, and the program in this
# directory. Replaces the official mongo image in tests and demo only.
FROM scratch AS mongodb
COPY root/ /
COPY --chmod=1777 tmp/ /tmp/
COPY --chown=999:999 data/ /data/
# As in the official image, which also starts as root. With RSEQ=0, MongoDB refuses kernels from 6.19 on.
ARG RSEQ=0
ENV PATH=/usr/local/bin:/usr/bin HOME=/data/db GLIBC_TUNABLES=glibc.pthread.rseq=$RSEQ
EXPOSE 27017
VOLUME /data/db
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["mongod"]
