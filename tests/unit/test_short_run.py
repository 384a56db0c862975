from types import SimpleNamespace

from tests.short_run import shorten, take_quarter


def test_four_nights_run_each_seed_once_and_other_tests_always():
    seeded = [SimpleNamespace(name=f"test_faults[{seed}]", fixturenames=["seed"]) for seed in range(100)]
    plain = SimpleNamespace(name="test_example", fixturenames=["tmp_path"])

    nights = [take_quarter([*seeded, plain], night) for night in range(7, 11)]

    assert all(plain in night and len(night) < 40 for night in nights)
    assert all(sum(item in night for night in nights) == 1 for item in seeded)


def test_a_short_run_keeps_night_tests_only_among_those_of_machines():
    marks = ("lab", "lab night", "machines night", "machines full")
    items = [
        SimpleNamespace(nodeid=names, function=None, get_closest_marker=names.split().count)
        for names in marks
    ]

    assert [item.nodeid for item in shorten(items)] == ["lab", "machines night"]
