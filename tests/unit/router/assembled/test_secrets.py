"""Where the router's secrets come from, and who can read them."""

import json
import os
from hashlib import sha256
from itertools import combinations

import pytest
from nacl.public import Box, PrivateKey, SealedBox
from nacl.signing import SigningKey

from weave_cli.base.secret_files import MEMBERS_FILE
from weave_cli.lifecycle.membership import join_client

_PASSWORD = b"correct horse"


@pytest.fixture
def drawn(mocker):
    """All values that the kernel's random generator returns during the test."""
    return mocker.spy(os, "urandom").spy_return_list


def read_members(host):
    return json.loads((host.directory / MEMBERS_FILE).read_text())


def unseal(box, seed):
    return SealedBox(SigningKey(seed).to_curve25519_private_key()).decrypt(box)


@pytest.mark.guarantees("learn a secret from the token itself", "guess a token or a generated secret")
async def test_token_has_only_a_public_key_and_random_bytes_of_its_own(mesh, drawn):
    inviter, revoked = await mesh.launch(2, is_encrypted=True)
    await inviter.call("POST", "/revoke", host=revoked.nickname)
    seed, secret = (bytes.fromhex(read_members(inviter)[field]) for field in ("key", "secret"))
    assert seed in drawn and secret in drawn and len(secret) == 32
    drawn.clear()
    token = await inviter.invite()
    assert token.secret in drawn and len(token.secret) == 16
    assert (token.inviter, token.addresses) == (bytes(SigningKey(seed).verify_key).hex(), (inviter.address,))


@pytest.mark.guarantees("decrypt a recorded join")
async def test_join_is_encrypted_for_keys_that_the_token_does_not_determine(mesh, monkeypatch):
    monkeypatch.setattr(join_client, "_SEED_FILE", str(mesh.directory / "join.json"))
    (inviter,) = await mesh.launch(1, is_encrypted=True)
    (new,) = mesh.add_hosts(1)
    token = await inviter.invite()
    new.key, other_key = (join_client.JoinClient(token, "", None).key for _ in range(2))
    assert new.key.seed != other_key.seed
    request = new.seal_join(token)
    response = inviter.router.members.inviter.answer_join(request, new.ip)
    assert token.secret.hex().encode() in unseal(request, bytes.fromhex(read_members(inviter)["key"]))
    assert _PASSWORD.hex().encode() in unseal(response, new.key.seed)


@pytest.mark.guarantees("read the traffic between two other hosts that are directly connected")
async def test_session_key_needs_the_random_private_key_of_either_end(mesh, drawn):
    one, two = await mesh.launch(2, is_encrypted=True)
    keys = [PrivateKey(value) for value in drawn if len(value) == PrivateKey.SIZE]
    shared = (Box(ours, theirs.public_key).shared_key() for ours, theirs in combinations(keys, 2))
    assert one.frame_keys[two.nickname] in {sha256(value + _PASSWORD).digest() for value in shared}


@pytest.mark.guarantees("`members.json` has a salted hash of it")
async def test_hosts_store_different_hashes_of_the_same_password(mesh):
    one, two = map(read_members, await mesh.launch(2, is_encrypted=True))
    assert one["check"] == sha256(one["key"].encode() + _PASSWORD).hexdigest() != two["check"]
    assert _PASSWORD.decode() not in str(one) and _PASSWORD.hex() not in str(one)
