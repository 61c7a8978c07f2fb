"""Commands other than the image's own."""


def test_the_program_runs(engine):
    assert engine.docker("run", "--rm", "corelane", "corelane", "--version").stdout.startswith("corelane ")
    assert engine.compose("ls", "--quiet").stdout == ""
    assert engine.podman("ps", "--quiet").stdout == ""
