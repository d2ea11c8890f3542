"""install.sh with mock tools: it lists what is missing, and never takes a damaged cache for a complete one."""
import shutil
import subprocess

import pytest

import servers

MOCKS = {
    "java": "",
    "javac": "",
    "node": "",
    "mvn": 'for last; do :; done; to=${last#*=}; mkdir -p "$to"; [ -z "$INTERRUPT" ] && : >"$to/complete"',
    "npm": 'mkdir -p "$4/node_modules"',
    "python3": 'if [ "$2" = venv ]; then mkdir -p "$4/bin"; ln -sf "$0" "$4/bin/python"; fi',
}
VERSIONS = {"java": "openjdk 25.0.3", "javac": "javac 25", "mvn": "Apache Maven 3.10.0", "node": "v26.1.0", "npm": "11.0.0", "python3": "Python 3.15.0"}


def mock(home, name, version):
    (home / "bin" / name).write_text(f'#!/bin/sh\ncase "$*" in *--version) echo "{version}"; exit ;; esac\n{MOCKS[name]}\n')
    (home / "bin" / name).chmod(0o755)


@pytest.fixture
def home(tmp_path):
    home = tmp_path / "with space"
    (home / "bin").mkdir(parents=True)
    for name in ["bash", "cat", "cp", "dirname", "ln", "ls", "mkdir", "rm", "sha256sum"]:
        (home / "bin" / name).symlink_to(shutil.which(name))
    for name, version in VERSIONS.items():
        mock(home, name, version)
    return home


def install(home, code=0, **variables):
    environment = {"PATH": str(home / "bin"), "RINGLOG_CACHE": str(home / "cache"), **variables}
    done = subprocess.run(["bash", servers.HERE / "install.sh"], env=environment, stdin=subprocess.DEVNULL, capture_output=True,
                          text=True, timeout=120)
    assert done.returncode == code, done.stderr
    return done.stderr


def test_missing_tools_are_listed(home):
    for name in MOCKS:
        (home / "bin" / name).unlink()
    listed = install(home)
    assert "Python 3.15 or later" in listed and "Debian package prometheus" in listed


@pytest.mark.parametrize("name, version, needed, directory", [
    ("python3", "Python 3.9.2", "Python 3.15", "venv"),
    ("javac", "javac 17.0.19", "JDK 25", "kafka"),
    ("mvn", "Apache Maven 3.9.11", "Maven 3.10", "kafka"),
    ("node", "v18.20.4", "Node.js 26", "npm"),
])
def test_an_old_toolchain_is_listed_and_not_used(home, name, version, needed, directory):
    mock(home, name, version)
    assert f"missing: {needed} or later" in install(home)
    assert not (home / "cache" / directory).exists()

    mock(home, name, "99.0")
    assert "or later" not in install(home)
    assert (home / "cache" / directory).exists()


def test_an_environment_of_an_old_python_is_replaced(home):
    install(home)
    python = home / "cache/venv/bin/python"
    python.unlink()
    python.write_text("#!/bin/sh\necho Python 3.11.2\n")
    python.chmod(0o755)
    install(home)
    assert python.is_symlink()


def test_the_class_archive_is_kept_until_java_changes(home):
    install(home)
    archive = home / "cache/kafka/classes.jsa"
    archive.touch()
    install(home)
    assert archive.exists()

    mock(home, "java", "openjdk 25.0.4")
    install(home)
    assert not archive.exists()


@pytest.mark.parametrize("directory", ["venv", "legacy/venv", "kafka/libs", "npm/node_modules", "kubernetes"])
def test_a_deleted_directory_is_installed_again(home, directory):
    install(home)
    shutil.rmtree(home / "cache" / directory)
    install(home)
    assert (home / "cache" / directory).exists()


def test_an_interrupted_download_fails_and_is_repeated(home):
    install(home)
    # A complete cache needs no download.
    install(home, INTERRUPT="1")

    shutil.rmtree(home / "cache/kafka/libs")
    install(home, code=1, INTERRUPT="1")
    install(home)
    assert (home / "cache/kafka/libs/complete").exists()
