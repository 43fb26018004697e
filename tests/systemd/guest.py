"""A virtual machine with Debian and systemd. It needs no KVM, and its network card leads nowhere.
Commands reach it through a virtual serial port, behind which the script `agent` runs.

As a program, this only downloads the guest's system into the cache.
"""

import base64
import pathlib
import shutil
import socket
import subprocess
import time

import roots

# The guest cannot download anything, so it also has what our packages and lunatic depend on.
PACKAGES = """linux-image-cloud-amd64 tiny-initramfs systemd-sysv udev dbus ifupdown procps curl
    rsync haproxy openssl libcurl3-gnutls libmicrohttpd12 libuv1 libraft2 libsqlite3-0""".split()
RESPONSE_S = 360  # longer than the agent lets a script run
WAIT_S = 120

SETTINGS = {
    "etc/hostname": "guest\n",
    "etc/hosts": "127.0.0.1 localhost guest\n",
    "etc/resolv.conf": "",
    "etc/machine-id": "",
    "etc/network/interfaces": """auto eth0
iface eth0 inet static
    address 10.0.0.1/32
iface eth0 inet static
    address 10.0.0.4/32
""",
    "etc/systemd/system/agent.service": "[Service]\nExecStart=/usr/local/sbin/agent\n",
}
# The kernel has the drivers for NVMe and ext4, so it needs no initramfs. With norandmaps, qemu
# translates a program once, and not again for each process.
KERNEL_OPTIONS = ("root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet net.ifnames=0 mitigations=off "
                  "no_timer_check cryptomgr.notests norandmaps systemd.wants=agent.service "
                  "systemd.mask=e2scrub_reap.service systemd.mask=getty.target")


def system_archive() -> pathlib.Path:
    return roots.bare("bookworm", PACKAGES)


def make_disk(folder: pathlib.Path, files: dict[str, pathlib.Path]) -> None:
    """Writes `disk` and `kernel`. `files` has the sources of further paths in the guest."""
    root = roots.Root(folder / "root", system_archive())
    (root.path / "usr/sbin/policy-rc.d").unlink()
    for path, text in SETTINGS.items():
        (root.path / path).write_text(text)
    shutil.copy(pathlib.Path(__file__).with_name("agent"), root.path / "usr/local/sbin")
    for path, source in files.items():
        (root.path / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, root.path / path)
    # Debian's own timers would compete for the CPU and for the lock of apt.
    shutil.rmtree(root.path / "etc/systemd/system/timers.target.wants")
    shutil.copy(next(root.path.glob("boot/vmlinuz-*")), folder / "kernel")
    (folder / "disk").unlink(missing_ok=True)
    subprocess.run(["mke2fs", "-q", "-t", "ext4", "-d", root.path, folder / "disk", "8G"],
                   check=True)
    root.remove()


class Guest:
    """Starts the machine that make_disk() has left in a directory."""

    def __init__(self, folder: pathlib.Path) -> None:
        ours, theirs = socket.socketpair()
        with ours, theirs:
            ours.settimeout(RESPONSE_S)
            self._port = ours.makefile("rwb")
            self._qemu = subprocess.Popen(
                ["qemu-system-x86_64", "-accel", "tcg", "-cpu", "Westmere", "-m", "2048",
                 "-nodefaults", "-display", "none", "-serial", "file:console.log",
                 "-kernel", "kernel", "-append", KERNEL_OPTIONS,
                 "-drive", "id=disk,file=disk,format=raw,if=none,cache=unsafe",
                 "-device", "nvme,drive=disk,serial=disk", "-device", "virtio-rng",
                 "-netdev", "hubport,id=void,hubid=0", "-device", "virtio-net,netdev=void,romfile=",
                 "-chardev", f"socket,id=agent,fd={theirs.fileno()}", "-device", "virtio-serial",
                 "-device", "virtserialport,chardev=agent,name=agent"],
                cwd=folder, stdin=subprocess.DEVNULL, pass_fds=[theirs.fileno()])

    def _send(self, script: str) -> None:
        self._port.write(base64.b64encode(script.encode()) + b"\n")
        self._port.flush()

    def _receive(self) -> bytes:
        line = self._port.readline()
        assert line, "qemu has exited"
        return line

    def attempt(self, script: str) -> tuple[int, str]:
        """Runs a script as root, up to its first failure. Returns its status and its output."""
        self._send(script)
        status, output = self._receive().split(b" ")
        return int(status), base64.b64decode(output).decode(errors="replace").strip()

    def run(self, script: str) -> str:
        status, output = self.attempt(script)
        assert status == 0, f"{script}\n{output}"
        return output

    def wait_for(self, script: str, text: str = "") -> str:
        """Repeats a script until it succeeds with `text` in its output, and returns the output."""
        deadline = time.monotonic() + WAIT_S
        while True:
            status, output = self.attempt(script)
            if status == 0 and text in output:
                return output
            assert time.monotonic() < deadline, f"no {text!r} from: {script}\n{output}"
            time.sleep(0.5)

    def show(self, unit: str, name: str) -> str:
        return self.run(f"systemctl show --value --property={name} {unit}")

    def wait_for_boot(self) -> None:
        """Fails if a unit has failed."""
        while not self._receive().endswith(b"booted\n"):
            pass
        self.run("systemctl is-system-running --wait || { systemctl --failed; false; }")

    def reboot(self) -> None:
        self._send("systemctl reboot")
        self.wait_for_boot()

    def end(self) -> None:
        self._qemu.kill()
        self._qemu.wait()
        self._port.close()


if __name__ == "__main__":
    print(system_archive())
