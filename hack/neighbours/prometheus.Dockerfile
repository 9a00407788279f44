# Built by build.sh. All containers of Prometheus' pod use this image.
FROM scratch AS prometheus
COPY prometheus /bin/prometheus
COPY prometheus-config-reloader /bin/prometheus-config-reloader
USER 65534:65534
ENTRYPOINT ["/bin/prometheus"]
