services:
  seed:
    image: seed:1
    user: "1000"
    volumes: ["rows:/rows", "./site/index.html:/index.html"]
    secrets: [key]
    deploy: {mode: replicated-job}
  web:
    image: web:1
    volumes: ["rows:/rows", "./site:/site", /uploads]
    configs: [settings]
    labels:
      traefik.http.routers.web.rule: Host(`shop.example`)
      traefik.http.services.web.loadbalancer.server.port: 80
  # The following services now have another meaning.
  limited: {image: a, cpu_quota: 50000, deploy: {mode: replicated-job}}
  cache: {image: a, cpu_quota: 50000, volumes: [/cache]}
  db: {image: a, env_file: variables}
  part: {image: a, volumes: [{type: volume, source: parts, target: /part, volume: {subpath: one}}]}
volumes: {rows: {}, parts: {}}
configs: {settings: {content: a=1}}
secrets: {key: {content: example}}
