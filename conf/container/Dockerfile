# The image of pyvrrp. In a checkout of pyvrrp:
#     docker build --tag pyvrrp:1 --file conf/container/Dockerfile .
# In place of the checkout, you can name a directory with the Debian package, such as dist after conf/deb/build. That
# package must come from a Python that is not newer than the one of the image.
FROM debian:trixie-slim AS build
# git tells the build its commit, which `pyvrrp --version` shows.
RUN apt-get update \
 && apt-get install --yes --no-install-recommends ca-certificates git python3-pip
COPY . /context/
RUN mkdir /package \
 && if [ -e /context/conf/deb/build ]; then \
        python3 /context/conf/deb/build /package; \
    else \
        cp /context/pyvrrp_*.deb /package; \
    fi

FROM debian:trixie-slim
COPY --from=build /package/pyvrrp_*.deb /tmp/
# curl, dig (bind9-dnsutils), and ip and ss (iproute2) are for scripts that check a service.
# `pyvrrp doctor` needs both iptables and nftables to read the host's firewall.
RUN apt-get update \
 && apt-get install --yes --no-install-recommends \
        bind9-dnsutils ca-certificates curl iproute2 iptables libnftables1 nftables /tmp/pyvrrp_*.deb \
 && rm -r /var/lib/apt/lists /tmp/pyvrrp_*.deb
# With this variable, pyvrrp knows that it has neither the host's systemd nor its files.
ENV PYVRRP_IMAGE=1
ENTRYPOINT ["pyvrrpd", "-n", "-l"]
