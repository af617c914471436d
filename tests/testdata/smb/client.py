# Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0
"""A client of SMB for `make smb`. It keeps its session, which smbclient cannot do across errors.

write ADDRESS FOLDER  saves files until it is killed, and prints the number of each that it has read back
hold ADDRESS NAME     opens a file exclusively, prints "granted" or "refused", and keeps it until it is killed
"""

import itertools
import socket
import sys
import time

from samba import NTSTATUSError, credentials, ntstatus
from samba.samba3 import libsmb_samba_internal as libsmb
from samba.samba3 import param

PATIENCE_MS = 60_000  # that of Windows
READ_AND_WRITE = 3
OPEN_OR_CREATE = 3


def connect(address):
    socket.create_connection((address, 445), timeout=1).close()  # Samba's own attempt pauses for long
    settings = param.get_context()
    settings.load("/dev/null")
    user = credentials.Credentials()
    user.guess(settings)
    user.set_kerberos_state(credentials.DONT_USE_KERBEROS)
    user.parse_string("kim%secret")
    session = libsmb.Conn(address, "archive", settings, user)
    session.settimeout(PATIENCE_MS)
    return session


def save(session, folder, number):
    """Some files are empty, and some get their name by a rename, as those of an office program do."""
    name = f"{folder}\\{number}"
    data = f"{number}\n".encode() * (number % 4 * 5000)
    if number % 3 == 0:
        session.savefile(name + ".tmp", data)
        session.rename(name + ".tmp", name)
    else:
        session.savefile(name, data)
    if session.loadfile(name) != data:
        sys.exit(f"{name} reads back wrong")


def write(address, folder):
    session = None
    for number in itertools.count():
        try:
            session = session or connect(address)
            save(session, folder, number)
            print(number, flush=True)
        except (OSError, NTSTATUSError, RuntimeError) as error:
            print(time.strftime("%T"), address, error, file=sys.stderr)
            # A real client takes "access denied" for an answer, and keeps its session.
            if error.args[0] != ntstatus.NT_STATUS_ACCESS_DENIED:
                session = None
        time.sleep(0.2)


def hold(address, name):
    session = connect(address)
    try:
        session.create(name, DesiredAccess=READ_AND_WRITE, ShareAccess=0, CreateDisposition=OPEN_OR_CREATE)
    except NTSTATUSError as error:
        if error.args[0] != ntstatus.NT_STATUS_SHARING_VIOLATION:
            raise
        print("refused", flush=True)
        return
    print("granted", flush=True)
    while True:
        time.sleep(60)


{"write": write, "hold": hold}[sys.argv[1]](*sys.argv[2:])
