"""Downloads the software of the workloads, because their hosts cannot reach the internet.

Usage, as root, after `prepare image`: python3 tests/deployment/workloads/download.py PART...

Each part is a directory in target/tests/deployment/downloads: a layer for the hosts' root disk, or files that the test
serves to them. PART.contents marks it as complete, and records what it was made from.
"""

import base64
import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

PROJECT = Path(__file__).resolve().parents[3]
EXAMPLES = PROJECT / "packaging/examples"
PROJECTS = Path(__file__).resolve().with_name("projects")
IMAGE = PROJECT / "target/tests/deployment/image"
DOWNLOADS = IMAGE.with_name("downloads")
SERVERS = "npm tomcat10-user default-jre-headless docker-registry git prometheus-node-exporter dnsmasq-base bind9-host"
INSTALL = """
mkdir work root
mount -t overlay -o "lowerdir=$1,upperdir=$2,workdir=work,redirect_dir=off,metacopy=off,index=off" overlay root
mount --rbind /dev root/dev
mount -t proc proc root/proc
for path in run var/cache/apt; do mount -t tmpfs tmpfs root/$path; done
printf '#!/bin/sh\\nexit 101\\n' > root/usr/sbin/policy-rc.d
chmod +x root/usr/sbin/policy-rc.d
export DEBIAN_FRONTEND=noninteractive LC_ALL=C
# Old lists name packages that the mirror no longer has.
[ -n "$(find root/var/lib/apt/lists -maxdepth 0 -mmin -180)" ] || chroot root apt-get -q update
chroot root apt-get -q -y --no-install-recommends install $3
rm root/usr/sbin/policy-rc.d
# The jobs run these servers, so systemd must not.
for unit in docker-registry prometheus-node-exporter mariadb; do
    ln -s /dev/null root/etc/systemd/system/$unit.service
done
"""
# Turns Debian's installed gems into a gem server's files. They include their compiled extensions.
PACK_GEMS = """
require 'fileutils'
require 'rubygems/package'
FileUtils.mkdir('/mnt/gems')
%w[puma nio4r].each do |name|
  spec = Gem::Specification.find_by_name(name).dup
  FileUtils.cp_r(spec.gem_dir, "/tmp/#{name}")
  Dir.chdir("/tmp/#{name}")
  FileUtils.cp_r("#{spec.extension_dir}/.", 'lib')
  spec.extensions = []
  spec.files = Dir['{bin,lib}/**/*'].select { File.file?(_1) }
  Gem::Package.build(spec, true, false, "/mnt/gems/#{spec.file_name}")
end
exec 'gem generate_index --silent --directory /mnt'
"""
RUBY_IN_IMAGE = 'mount --bind "$2" "$1/mnt"; mount -t tmpfs tmpfs "$1/tmp"; HOME=/tmp chroot "$1" ruby -e "$3"'


def run(*command):
    subprocess.run(command, check=True)


def debian_layer(out, packages):
    run("unshare", "--mount", "sh", "-ec", INSTALL, "sh", IMAGE, out, packages)


def layer_with_uv(out, packages):
    debian_layer(out, packages)
    run("pip3", "install", "-q", "--only-binary=:all:", "--target=uv", "uv")
    run("install", "-D", "uv/bin/uv", out / "usr/local/bin/uv")


def conda_layer(out, program):
    run("micromamba", "create", "--yes", "--quiet", "--no-deps", "--prefix=./env", "--channel=conda-forge", program)
    run("install", "-D", f"env/bin/{program}", out / "usr/local/bin" / program)


def conda_environment(out, packages):
    """For programs that need libraries and data files."""
    prefixes = f"--prefix={out}/opt/conda", "--relocate-prefix=/opt/conda"
    run("micromamba", "create", "--yes", "--quiet", *prefixes, "--channel=conda-forge", *packages.split())


def wheels(out, requirements):
    # Dependencies vary with Python's exact version, and the image has that of this system.
    run("pip3", "--python=/usr/bin/python3", "download", "-q", "--only-binary=:all:", "-d", out, *requirements.split())


def libraries(out, requirements):
    """Wheels, and Debian's builds of Puma and of a PHP library."""
    wheels(out, requirements)
    run("unshare", "--mount", "sh", "-ec", RUBY_IN_IMAGE, "sh", IMAGE, out, PACK_GEMS)
    # Composer depends on this library.
    run("tar", "-cf", out / "psr-log.tar", "-C", DOWNLOADS / "installers/usr/share/php/Psr", "Log")


def manifests(project):
    return json.dumps({str(it.relative_to(project)): it.read_text() for it in sorted(project.rglob("package.json"))})


def npm_packages(out, files):
    """`npm ci` requests only the archives in the lock file, so static files can act as its registry."""
    for name, text in json.loads(files).items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)
    run("npm", "install", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error", "--cache=cache")
    lock = json.loads(Path("package-lock.json").read_text())
    for directory, package in lock["packages"].items():
        # Packages for other platforms are listed, but not installed.
        if "integrity" in package and Path(directory).exists():
            algorithm, encoded = package["integrity"].split("-")
            digest = base64.b64decode(encoded).hex()
            cached = Path("cache/_cacache/content-v2", algorithm, digest[:2], digest[2:4], digest[4:])
            shutil.copy(cached, out / f"{digest}.tgz")
            # npm replaces the host with its configured registry.
            package["resolved"] = f"http://index.test/{digest}.tgz"
    (out / "package-lock.json").write_text(json.dumps(lock))


PARTS = {
    "venv": (debian_layer, "python3-venv"),
    "servers": (debian_layer, SERVERS),
    "gitea": (conda_layer, "gitea"),
    "databases": (debian_layer, "restic sqlite3 mariadb-server"),
    "conda-databases": (conda_environment, "valkey-server postgresql"),
    "django": (wheels, (EXAMPLES / "django/requirements.txt").read_text()),
    "wagtail": (wheels, (EXAMPLES / "wagtail/requirements.txt").read_text()),
    "node-red": (npm_packages, manifests(EXAMPLES / "node-red")),
    "installers": (layer_with_uv, "python3-venv composer ruby-bundler"),
    # Needs `installers`.
    "libraries": (libraries, (PROJECTS / "django/requirements.txt").read_text() + "flit_core"),
    "workspaces": (npm_packages, manifests(PROJECTS / "workspaces")),
    "nextjs": (npm_packages, manifests(PROJECTS / "nextjs")),
}


def contents(part):
    # A layer includes dpkg's database, so it fits only the image that it was made on.
    return IMAGE.with_suffix(".contents").read_text() + PARTS[part][1]


def is_current(part):
    stamp = DOWNLOADS / f"{part}.contents"
    return stamp.exists() and stamp.read_text() == contents(part)


def download(part):
    out, stamp = DOWNLOADS / part, DOWNLOADS / f"{part}.contents"
    stamp.unlink(missing_ok=True)
    shutil.rmtree(out, ignore_errors=True)
    out.mkdir(parents=True)
    create, source = PARTS[part]
    with tempfile.TemporaryDirectory(dir=DOWNLOADS) as scratch:
        os.chdir(scratch)
        create(out, source)
    stamp.write_text(contents(part))


if __name__ == "__main__":
    os.umask(0o022)
    for name in sys.argv[1:]:
        if not is_current(name):
            download(name)
