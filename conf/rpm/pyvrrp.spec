# A template for conf/rpm/build, which prepares the files and fills in the values.

# The files are ready. Do not compile them, nor change their first lines.
%global __spec_install_post %{nil}
%global debug_package %{nil}
# rpm 4.14 of RHEL 8 must be able to read the package, also in FIPS mode.
%global _rpmformat 4
%global _binary_payload w3.xzdio
%global _binary_filedigest_algorithm 8
# Two builds with the same SOURCE_DATE_EPOCH give the same file.
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
%global _buildhost reproducible

Name: pyvrrp
Version: @VERSION@
Release: 1
Summary: @SUMMARY@
License: Apache-2.0
Packager: @MAINTAINER@
BuildArch: noarch
# Names of libraries would depend on the CPU, and the package contains its Python packages.
AutoReqProv: no
Requires: @PYTHON@ pcre2
Requires(post): @PYTHON@ coreutils shadow-utils
Requires(preun): @PYTHON@ coreutils findutils
Recommends: ca-certificates kmod nftables
Suggests: ipvsadm
@BUNDLED@

%description
@DESCRIPTION@

%install
cp -a "%{stage}/." "%{buildroot}"

# $1 is the number of versions that will be installed. In an upgrade, rpm writes the new files, runs the first script,
# then the second one of the old package, removes the old files, and runs the third one of the old package.
%post
/usr/lib/pyvrrp/steps prepare || exit
[ "$1" != 1 ] || /usr/lib/pyvrrp/steps configure

%preun
[ "$1" != 0 ] || /usr/lib/pyvrrp/steps stop systemctl
/usr/lib/pyvrrp/steps clean

%postun
if [ "$1" != 0 ]; then
    /usr/lib/pyvrrp/steps configure && /usr/lib/pyvrrp/steps restart
elif [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
fi

%files
@FILES@
# The package keepalived has these files. Without a second owner, its removal would rename them to *.rpmsave.
%ghost %config(noreplace) %attr(0640,root,root) %verify(not mode user group) /etc/keepalived/keepalived.conf
%ghost %config(noreplace) %attr(0644,root,root) %verify(not mode user group) /etc/sysconfig/keepalived

%changelog
@CHANGES@
