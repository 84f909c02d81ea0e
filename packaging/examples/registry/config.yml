version: 0.1
log:
  level: info
storage:
  filesystem:
    rootdirectory: "{{data[blobs]}}"
http:
  addr: "127.0.0.1:{{thermos.ports[http]}}"
