# Only a static file, so that the build needs no base image. A real image would start from a web server.
FROM scratch
COPY index.html /srv/index.html
