"""TLS certificates for tests of Docker's and the proxy's TCP ports."""

from __future__ import annotations

from typing import Final

#: Shell script that creates a CA, and server and client certificates for address `ip`, in directory `where`.
MAKE_CERTIFICATES: Final = """
set -e; mkdir -p {where}; cd {where}; exec 2>/dev/null
key='-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes'
openssl req -x509 $key -days 2 -subj /CN=authority -keyout ca-key.pem -out ca.pem
for name in server client; do
    openssl req $key -subj /CN=$name -keyout $name-key.pem -out $name.csr
    echo subjectAltName=IP:{ip} > $name.ext
    openssl x509 -req -in $name.csr -CA ca.pem -CAkey ca-key.pem -CAcreateserial -days 2 -extfile $name.ext \\
        -out $name-cert.pem
done
"""
