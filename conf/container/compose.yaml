# pyvrrp for Docker Compose, the same file on all directors. docs/containers.md explains it.
name: pyvrrp
services:
  pyvrrp:
    image: pyvrrp:1               # the image that you have built, or REGISTRY/pyvrrp:1
    container_name: pyvrrp
    restart: always
    network_mode: host            # the daemon adds the VIPs to the interfaces of the host
    # pid: host                   # only for vrrp_track_process; the container can then signal the host's processes
    stop_grace_period: 120s       # the longest wait for a stop; it must be at least twice your drain_timeout
    read_only: true
    cap_drop: [ALL]
    cap_add: [NET_ADMIN, NET_RAW, SETUID, SETGID, KILL, NET_BIND_SERVICE]
    tmpfs:
      - /run
    volumes:
      - /etc/keepalived:/etc/keepalived:ro
      - pyvrrp:/var/lib/pyvrrp
volumes:
  pyvrrp:
    name: pyvrrp                  # the same volume as with the `docker run` of the guide
