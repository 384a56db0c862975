"""The typed names of launch options agree with the daemons' declarations."""

from typing import get_args, get_origin

import pytest

from weave_cli.deploy.config import flags
from weave_cli.deploy.config.values import NAMES, find_type


@pytest.mark.parametrize("flag", [value for value in vars(flags).values() if isinstance(value, flags.Flag)])
def test_each_flag_exists_with_its_type(flag):
    assert flag in set(flags.DECLARED).union(*NAMES.values())
    (kind,) = get_args(flag.__orig_class__)
    assert issubclass(find_type(flag), get_origin(kind) or kind)
