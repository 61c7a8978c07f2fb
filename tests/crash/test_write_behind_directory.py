"""What can operators, Kafka and the previous release do with a directory whose logs were written behind?"""

import os
import shutil
import subprocess

import pytest

from crash.journal_files import needed_frames, segments
from crash.test_missing_journal import ACCEPTANCE
from crash.write_behind import (
    KILLS_MAX,
    PARTITIONS,
    TOPIC,
    Ledger,
    forced,
    refusal,
    replay,
    run,
    tail_journals,
    traces,
)
from harness.topics import create_topic

WARNING = "may lack its newest records"


@pytest.fixture
def broker(brokers):
    broker = brokers.create("corelane-2", **forced(**{"node.id": 1})).start()
    create_topic(broker, TOPIC, PARTITIONS, segment_bytes=1 << 20)
    return broker


@pytest.fixture
def killed(broker):
    """The records of the broker, which is dead."""
    ledger = Ledger()
    ledger.kill_ahead_of_segments(broker)
    return ledger


@pytest.fixture(params=["kafka", "format 5"])
def other(request, brokers, broker):
    """Another program on the broker's directory, and the words of its refusal."""
    if request.param == "kafka":
        other, words = brokers.create("kafka", **{"node.id": 1}), "run_corelane_log_replay_first"
    else:
        other, words = brokers.create("corelane-2", **{"node.id": 1}), ".corelane_journal_3276"
        other.binary = request.getfixturevalue("format_5_program")
    other.directory = broker.directory
    other.log_path.parent.mkdir()
    return other, words


def copy_visible_files(source, target):
    target.mkdir()
    subprocess.run(["sh", "-c", 'cp -a "$0"/* "$1"/', source, target], check=True)
    return target


def test_a_clean_stop_leaves_only_segments(broker):
    ledger = Ledger()
    with ledger.load(broker):
        ledger.write_behind(broker)
    assert len(traces(broker.directory)) == 2 * broker.shards + PARTITIONS
    broker.stop()
    assert traces(broker.directory) == ledger.lacking(broker.directory) == []
    for segment in broker.directory.glob(f"{TOPIC}-*/*.log"):
        assert segment.stat().st_blocks * 512 < segment.stat().st_size + (16 << 10), "reserved space is released"
    ledger.assert_kept(broker.start())


@pytest.mark.full_only
def test_others_open_it_after_a_clean_stop(broker, other):
    ledger = Ledger()
    ledger.write_behind(broker)
    broker.stop()
    ledger.assert_kept(other[0].start())


@pytest.mark.full_only
def test_others_refuse_it_after_a_kill_until_it_is_replayed(broker, other, killed):
    other, words = other
    assert words in refusal(other)
    assert replay(broker.directory).returncode == 0
    killed.assert_kept(other.start())
    killed.write(other)
    other.stop()
    killed.assert_kept(broker.start())


@pytest.mark.full_only
def test_others_refuse_a_copy_without_hidden_files(broker, other, killed, tmp_path):
    other, _ = other
    broker.directory = other.directory = copy_visible_files(broker.directory, tmp_path / "copy")
    refusal(other)
    killed.assert_kept(broker.start())


def test_a_copy_without_hidden_files_loses_nothing(broker, killed, tmp_path):
    broker.directory = copy_visible_files(broker.directory, tmp_path / "copy")
    assert killed.lacking(broker.directory)
    killed.assert_kept(broker.start())


def test_dump_warns_until_the_replay(broker, killed):
    folder = broker.directory / f"{TOPIC}-{killed.lacking(broker.directory)[0]}"
    for path in folder, max(folder.glob("*.log")):
        assert WARNING in run(broker.binary, "log", "dump", path).stderr
    assert "journals replayed" in replay(broker.directory).stdout
    assert traces(broker.directory) == killed.lacking(broker.directory) == []
    dumped = run(broker.binary, "log", "dump", *folder.glob("*.log"))
    assert (dumped.returncode, dumped.stderr) == (0, "")
    assert "no journal to replay" in replay(broker.directory).stdout
    killed.assert_kept(broker.start())


def test_replay_refuses_a_running_broker_and_a_wrong_directory(broker, tmp_path):
    ledger = Ledger()
    ledger.write_behind(broker, 0)
    wrong = [broker.directory / f"{TOPIC}-0", broker.directory.parent, tmp_path / "absent"]
    for directory, words in [(broker.directory, "a broker is using it"), *((it, "meta.properties") for it in wrong)]:
        before = sorted(directory.glob(".*"))
        refused = replay(directory)
        assert refused.returncode == 1 and words in refused.stderr, refused
        assert sorted(directory.glob(".*")) == before
    ledger.kill_ahead_of_segments(broker)
    ledger.assert_kept(broker.start())


def leave_gone(folder, original):
    pass


def put_copy_without_token(folder, original):
    shutil.copytree(original, folder, ignore=shutil.ignore_patterns("*.cleaned"))


@pytest.mark.parametrize("in_its_place", [leave_gone, put_copy_without_token])
def test_the_records_of_a_folder_that_was_moved_away_are_kept(broker, killed, in_its_place, tmp_path):
    folder = broker.directory / f"{TOPIC}-{killed.lacking(broker.directory)[0]}"
    moved = shutil.move(folder, tmp_path / folder.name)
    in_its_place(folder, moved)
    for said in refusal(broker), replay(broker.directory).stderr, refusal(broker):
        assert f"records of {folder.name}, but" in said and "Put it back" in said, said
    if folder.exists():
        shutil.rmtree(folder)
    shutil.move(moved, folder)
    assert replay(broker.directory).returncode == 0
    assert traces(broker.directory) == killed.lacking(broker.directory) == []
    killed.assert_kept(broker.start())


def test_a_folder_that_returns_after_a_clean_stop_is_refused(broker, killed, tmp_path):
    folder = broker.directory / f"{TOPIC}-0"
    moved = shutil.move(folder, tmp_path / folder.name)
    (broker.directory / ACCEPTANCE).touch()
    broker.start().stop()
    shutil.rmtree(folder)
    shutil.move(moved, folder)
    for said in refusal(broker), replay(broker.directory).stderr:
        assert f"{folder.name} may lack acknowledged records" in said, said
    (broker.directory / ACCEPTANCE).touch()
    assert replay(broker.directory).returncode == 0
    killed.forget_lost_ends(broker.start())


def test_accepting_a_removed_folder_costs_no_other_log_a_record(broker, killed):
    shutil.rmtree(broker.directory / f"{TOPIC}-0")
    assert ACCEPTANCE in refusal(broker)
    (broker.directory / ACCEPTANCE).touch()
    killed.logs[0].clear()
    killed.assert_kept(broker.start())
    assert not (broker.directory / ACCEPTANCE).exists()


def test_replay_as_root_refuses_the_directory_of_another_user(broker, killed):
    if os.geteuid() != 0:
        pytest.skip("it needs root")
    os.chown(broker.directory / "meta.properties", 65534, 65534)
    refused = replay(broker.directory)
    assert refused.returncode == 1 and "broker's user" in refused.stderr, refused
    killed.assert_kept(broker.start())


def remove_file(journal):
    journal.unlink()


def remove_folder(journal):
    shutil.rmtree(journal.parent)


def empty(journal):
    journal.write_bytes(b"")


def corrupt(journal):
    data = bytearray(journal.read_bytes())
    data[needed_frames(journal)[0] + 50] ^= 1
    journal.write_bytes(data)


@pytest.mark.parametrize("remedy", ["restore", "accept"])
@pytest.mark.parametrize("damage", [remove_file, remove_folder, empty, corrupt])
@pytest.mark.default_cases(damage=[remove_folder], remedy=["accept"])
@pytest.mark.default_cases(damage=[corrupt], remedy=["accept"])
@pytest.mark.default_cases(damage=[empty], remedy=["restore"])
def test_a_damaged_journal_is_refused_until_its_remedy(broker, damage, remedy, tmp_path):
    ledger = Ledger()
    for _ in range(KILLS_MAX):
        ledger.kill_ahead_of_segments(broker)
        # Damage to the only frame looks like a torn write.
        if all(len(needed_frames(it)) > 1 for it in tail_journals(broker.directory)):
            break
        broker.start()
    else:
        pytest.fail("no kill has left several frames in each journal")
    saved = {journal: journal.read_bytes() for journal in tail_journals(broker.directory)}
    for journal in saved:
        damage(journal)
    for said in refusal(broker), replay(broker.directory).stderr, refusal(broker):
        assert "corelane_tail_" in said and ACCEPTANCE in said, said
    if remedy == "restore":
        for journal, whole in saved.items():
            journal.parent.mkdir(exist_ok=True)
            journal.write_bytes(whole)
        ledger.assert_kept(broker.start())
    else:
        if damage is corrupt:
            for journal in saved:
                journal.parent.rename(tmp_path / journal.parent.name)
        (broker.directory / ACCEPTANCE).touch()
        lost = ledger.forget_lost_ends(broker.start())
        # A refused start has replayed the frames that it could.
        assert lost or damage is corrupt
        assert not (broker.directory / ACCEPTANCE).exists()
    assert traces(broker.directory) == []
    ledger.kill_ahead_of_segments(broker)
    ledger.assert_kept(broker.start())


def test_a_segment_that_ends_before_its_entries_is_refused(broker, killed):
    """As in a copy that was taken while the broker ran."""
    saved = {path: path.read_bytes() for at in range(PARTITIONS) for path in segments(broker.directory, TOPIC, at)}
    for path in saved:
        path.write_bytes(b"")
    said = refusal(broker)
    assert "ends before byte" in said and ACCEPTANCE in said, said
    for path, whole in saved.items():
        path.write_bytes(whole)
    killed.assert_kept(broker.start())
