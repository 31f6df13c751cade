# Traefik, an app with two replicas, and PostgreSQL. Change the lines that end with "yours".

services:
  traefik:
    image: traefik:v3
    environment:
      TRAEFIK_CERTIFICATESRESOLVERS_ACME_ACME_CASERVER: https://acme-v02.api.letsencrypt.org/directory
      TRAEFIK_CERTIFICATESRESOLVERS_ACME_ACME_KEYTYPE: EC256
      TRAEFIK_CERTIFICATESRESOLVERS_ACME_ACME_STORAGE: /data/acme.json
      # https://go-acme.github.io/lego/dns/ lists the providers and their variables.
      TRAEFIK_CERTIFICATESRESOLVERS_ACME_ACME_DNSCHALLENGE_PROVIDER: cloudflare # yours
      CF_DNS_API_TOKEN_FILE: /run/secrets/dns-token # yours
      TRAEFIK_ENTRYPOINTS_HTTP_ADDRESS: ":80"
      TRAEFIK_ENTRYPOINTS_HTTP_HTTP_REDIRECTIONS_ENTRYPOINT_TO: https
      TRAEFIK_ENTRYPOINTS_HTTPS_ADDRESS: ":443"
      TRAEFIK_PING: "true"
      TRAEFIK_PROVIDERS_SWARM_EXPOSEDBYDEFAULT: "false"
      TRAEFIK_PROVIDERS_SWARM_NETWORK: web
      TRAEFIK_PROVIDERS_SWARM_REFRESHSECONDS: 5
      TRAEFIK_SERVERSTRANSPORT_FORWARDINGTIMEOUTS_DIALTIMEOUT: 2s
    secrets: [dns-token]
    # Without the routing mesh, Traefik sees the address of the client.
    ports:
      - { target: 80, published: 80, mode: host }
      - { target: 443, published: 443, mode: host }
    networks: [web]
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro
      - certificates:/data
    healthcheck:
      test: [CMD, wget, -q, --spider, "http://127.0.0.1:8080/ping"]
      start_period: 1m
    deploy:
      mode: global
      endpoint_mode: dnsrr
      placement: { constraints: [node.role == manager] }

  app:
    image: nginx:stable-alpine
    hostname: "{{.Node.Hostname}}"
    configs: [{ source: nginx, target: /etc/nginx/conf.d/default.conf }]
    networks: [web, database]
    healthcheck:
      test: [CMD, wget, -q, --spider, "http://127.0.0.1/"]
      start_period: 1m
    # A task must answer until each Traefik knows that it stops. nginx ignores this signal.
    stop_signal: SIGCONT
    stop_grace_period: 10s
    deploy:
      replicas: 2
      endpoint_mode: dnsrr
      placement: { max_replicas_per_node: 1 }
      labels:
        traefik.enable: "true"
        traefik.http.routers.app.rule: Host(`shop.example.com`) # yours
        traefik.http.routers.app.entrypoints: https
        traefik.http.routers.app.tls.certresolver: acme
        traefik.http.services.app.loadbalancer.server.port: 80
        # The Swarm needs up to half a minute to notice a dead node. Until then, these avoid it.
        traefik.http.routers.app.middlewares: retry
        traefik.http.middlewares.retry.retry.attempts: 3
        traefik.http.services.app.loadbalancer.healthcheck.path: /
        traefik.http.services.app.loadbalancer.healthcheck.interval: 2s
        traefik.http.services.app.loadbalancer.healthcheck.timeout: 3s

  db:
    image: postgres:17
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db-password
    secrets: [db-password]
    networks: [database]
    volumes: [db:/var/lib/postgresql/data]
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1]
      start_period: 5m
    stop_grace_period: 1m
    deploy:
      endpoint_mode: dnsrr
      # Without this, Docker would start it on another node, with an empty volume.
      placement: { constraints: [node.labels.database == true] }
      labels:
        kit.backup.dump: pg_dumpall -U postgres --clean --if-exists
        # The new server has the role postgres already.
        kit.backup.load: sed -E '1,/^.connect/{/^(DROP|CREATE) ROLE (IF EXISTS )?postgres;/d}' | psql -U postgres -v ON_ERROR_STOP=1
        kit.backup.check: psql -U postgres -Atc 'select 1 from orders limit 1' | grep 1

networks:
  web: { name: web }
  database: {}

volumes:
  certificates: {}
  db: {}

configs:
  nginx: { file: nginx.conf }

secrets:
  db-password: { external: true }
  dns-token: { external: true }
