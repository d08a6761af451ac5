# A proxy on port 8080. Its routes are in dynamic.yml. See docs/guides/forward-auth.md.
global:
  checkNewVersion: false
  sendAnonymousUsage: false

entryPoints:
  web:
    address: 127.0.0.1:8080

providers:
  file:
    filename: /etc/traefik/dynamic.yml
