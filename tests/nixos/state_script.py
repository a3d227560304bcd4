"""Runs nixos-module/state.sh on temporary directories."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

from machines.nixos_store import REPO, Store

HERE = REPO / "tests/nixos"


class StateChecks:
    def __init__(self, store: Store, check: Callable[[str], AbstractContextManager[None]], switch_check: Callable[[str, str], str]) -> None:
        self.store = store
        self.check = check
        self.switch_check = switch_check

    def state(self) -> None:
        work = self.store.work.resolve() / "state"
        for directory in ("volume", "old"):
            (work / directory).mkdir(parents=True)
        (work / "old/file").write_text("data")

        def refusal(directory: str, overrides: str = "", action: str = "prepare") -> str:
            """Runs nixos-module/state.sh for one state directory, and returns its error."""
            settings = f"group=default host=alpha import_from= volume=data state_version=26.05 root={work}/volume default_root=$root"
            lists = f"directories=({work}/{directory}) layout=({work}/{directory}) services=() accounts=() explicit_mounts=() link_targets=()"
            script = f"{settings} records={work}/records/default active_file={work}/active.kdl id_maps={work} checked={work}/checked {lists}; {overrides or ':'}; source {REPO}/nixos-module/state.sh {action}"
            done = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=False)
            assert bool(done.returncode) == bool(done.stderr), done
            return done.stderr

        with self.check("a volume that had another mount point does not get empty directories"):
            (work / "volume/17").mkdir()
            assert "another mount point" in refusal("old")
            (work / "volume/17").rmdir()
        with self.check("a boot does not hide data, unless importFrom decides or this configuration has passed the switch check"):
            standby = "systemctl() { false; }"
            assert not refusal("new", f"{standby}; BASH_ARGV0=other", "check switch")
            for action in ("check switch", "admit"):
                message = refusal("old", standby, action)
                assert "would hide" in message and "--act unprotect" in message, message
            assert not refusal("old", "import_from=beta", "admit")
            for action, refused in (("boot", True), ("dry-activate", True), ("switch", False)):
                assert not refusal("new", standby, f"check {action}")
                assert bool(refusal("old", action="admit")) == refused, action
            (work / "checked").unlink()
        with self.check("an explicit mount does not hide data"):
            assert "new mount would hide" in refusal("new", f"explicit_mounts=({work}/old)", "check boot")
        with self.check("a boot checks a new explicit mount, and refuses one on a disk that is mounted later"):
            (work / "active.kdl").write_text(f'mount "{work}/old"\n')
            mount = f"directories=() explicit_mounts=({work}/old)"
            late = f"{mount}; findmnt() {{ echo {work}; }}"
            assert "new mount would hide" in refusal("new", mount, "admit")
            assert "is not mounted yet" in refusal("new", late, "admit")
            (work / "locations").mkdir()
            (work / "locations" / f"{work}/old".replace("/", ":")).touch()
            assert not refusal("new", late, "admit")
            (work / "active.kdl").unlink()
        notes = f'imports = [ {HERE}/notes.nix ]; services.notes.enable = true; services.hotspare.groups.default.modules = [ "notes" ];'
        with self.check("the files that nixos-install copies for tmpfiles rules are not data until they change"):
            rules = '[ "C /var/lib/notes/acl 0640 notes notes - /nix/store/notes/acl" "C /var/lib/notes/key - - - - /run/key" ]'
            program = self.switch_check("state-default", f"{notes} systemd.tmpfiles.rules = {rules};")
            assert "tmpfiles_copies=('/var/lib/notes/acl /nix/store/notes/acl')" in program, program
            for directory in ("package", "installed"):
                (work / directory / "upload").mkdir(parents=True)
                for name in ("acl", "upload/index"):
                    (work / directory / name).write_text("default")
            copies = " ".join(f"'{work}/installed/{name} {work}/package/{name}'" for name in ("acl", "upload"))
            for action in ("check boot", "admit"):
                assert not refusal("installed", f"tmpfiles_copies=({copies})", action)
                for name in ("acl", "upload/index"):
                    (work / "installed" / name).write_text("changed")
                    assert "would hide" in refusal("installed", f"tmpfiles_copies=({copies})", action)
                    (work / "installed" / name).write_text("default")
                for name in ("page", "upload/photo"):
                    (work / "installed" / name).write_text("data")
                    assert "would hide" in refusal("installed", f"tmpfiles_copies=({copies})", action)
                    (work / "installed" / name).unlink()
        with self.check("the check covers mounts below and beside the derived directories"):
            binds = '{ "/var/lib/notes/files" = "/srv/data/files"; "/srv/media" = "/srv/data/media"; }'
            program = self.switch_check("state-default", f"{notes} services.hotspare.groups.default.volumes.data.binds = {binds};")
            mounts = re.findall(r"explicit_mounts=\((.*)\)", program)[0]
            assert "/var/lib/notes/files" in mounts and "/srv/media" in mounts, mounts
        with self.check("a group without a state volume is checked too"):
            program = self.switch_check("state-default", 'services.hotspare.groups.default = { modules = [ "shop.service" ]; stateVolume = null; };')
            assert re.search(r"explicit_mounts=\('?/srv/data", program), program
        with self.check("without a state volume, hidden data and another ID are refused"):
            shared = f"root= volume= directories=() explicit_mounts=({work}/old)"
            message = refusal("old", f"{shared} accounts=(passwd:root:31000)", "check boot")
            assert "new mount would hide" in message and f"--from=0 31000 '{work}/old'" in message, message
            assert not refusal("old", f"{shared} explicit_mounts=({work}/new)", "check boot")
        mounted = f'mountpoint() {{ [ "$2" = {work}/old ]; }}; systemctl() {{ true; }};'
        with self.check("a primary does not take another file system for the mount of a new directory"):
            assert "another file system" in refusal("old", f"{mounted} :", "check switch")
            (work / "running.kdl").write_text(f'bind "{work}/volume{work}/old" "{work}/old"\n')
            assert not refusal("old", f"{mounted} active_file={work}/running.kdl", "check switch")
        with self.check("a primary whose services are still starting counts as running"):

            def starting(directory: str, state: str) -> str:
                systemctl = f'systemctl() {{ [ "$1" = show ] && echo {state}; }};'
                return refusal(directory, f"{mounted} {systemctl} active_file={work}/running.kdl", "check switch")

            assert not starting("old", "active")
            assert "another file system" in starting("old", "inactive")
            assert "hotspare out" in starting("new", "activating")
            assert not starting("new", "inactive")
        with self.check("a group does not start with another file system on a state directory"):
            bound = Path(f"{work}/bound{work}/old")
            bound.mkdir(parents=True)
            assert "another file system" in refusal("old", f"{mounted} root={work}/bound")
            bound.rmdir()
            bound.symlink_to(work / "old")
            assert not refusal("old", f"{mounted} root={work}/bound")
        with self.check("a new explicit mount point is not already in use"):
            explicit = f"{mounted} directories=() explicit_mounts=({work}/old)"
            assert "already a mount point" in refusal("old", explicit, "check switch")
            assert not refusal("old", f"{explicit} active_file={work}/running.kdl", "check switch")
        with self.check("a node that becomes a candidate does not hide its data"):
            explicit = f"directories=() explicit_mounts=({work}/old) active_file={work}/groups.kdl"
            groups = f'group "a" {{\n    candidates "beta"\n    mount "{work}/old"\n}}\ngroup "b" {{\n    candidates "alpha"\n}}\n'
            (work / "groups.kdl").write_text(groups)
            assert "new mount would hide" in refusal("old", explicit, "check boot")
            assert not refusal("old", f"{explicit} host=beta", "check boot")
        with self.check("the files of a disabled service do not lose their owner"):
            owner = (work / "old/file").stat()
            for database, kind, former, prefix in (("passwd", "uid", owner.st_uid, ""), ("group", "gid", owner.st_gid, ":")):
                (work / f"{kind}-map").write_text(f'{{"a-removed":7,"removed":{former}}}')
                accounts = f"import_from=alpha accounts=({database}:removed:31000)"
                message = refusal("old", accounts, "check boot")
                assert f".removed.{kind} = {former};" in message and f"run: chown -hR --from={prefix}{former} {prefix}31000 " in message, message
                assert not refusal("new", accounts, "check boot")
                (work / f"{kind}-map").write_text('{"removed":31001}')
                assert not refusal("old", accounts, "check boot")
        with self.check("a link that leads out of the state is not imported"):
            (work / "old/inside").symlink_to("file")
            (work / "old/media").symlink_to("../disk")
            for action in ("check boot", "prepare"):
                assert f"leads to {work}/disk," in refusal("old", "import_from=alpha", action)
            assert not refusal("old", f"import_from=alpha link_targets=({work}/disk)", "check boot")
            (work / "old/media").unlink()
            (work / "detour").symlink_to("old/file")
            for destination in (work / "detour", "../detour", "/run/media/disk"):
                (work / "old/media").symlink_to(destination)
                assert f"leads to {os.path.normpath(work / 'old' / destination)}," in refusal("old", "import_from=alpha link_targets=(/run)")
                (work / "old/media").unlink()
        with self.check("a boot checks the destination of a link without accessing it"):
            (work / "nas").mkdir()
            (work / "nas/films").symlink_to("../disk")
            (work / "old/media").symlink_to("../nas/films")
            early = f"import_from=alpha checked={work}/absent"
            assert f"leads to {work}/nas/films," in refusal("old", early, "admit")
            assert not refusal("old", f"{early} link_targets=({work}/nas)", "admit")
            for action in ("check boot", "prepare"):
                assert f"leads to {work}/disk," in refusal("old", f"{early} link_targets=({work}/nas)", action)
            (work / "old/media").unlink()
        with self.check("a link to a container's root counts, but not a link inside it"):
            machines = work / "var/lib/machines"
            (machines / "shop").mkdir(parents=True)
            (machines / "shop/data").symlink_to("/srv/inside")
            (machines / "wiki").symlink_to("/srv/wiki")
            assert re.findall(r"leads to (\S+),", refusal("var/lib/machines", action="check boot")) == ["/srv/wiki"]
        work.chmod(0o710)
        with self.check("only the named node imports its data"):
            assert "not been imported from beta" in refusal("old", "import_from=beta")
            assert not refusal("old", "import_from=alpha")
            assert Path(f"{work}/volume{work}/old/file").read_text() == "data"
        with self.check("a standby waits for the import even if importFrom is removed too early"):
            for name in ("early", "former"):
                (work / name).mkdir()
                settings = f"root={work}/{name} default_root=$root records={work}/records/{name}"
                for source in ("beta", ""):
                    assert not refusal("old", f"{settings} import_from={source}", "supersede")
                assert "not been imported from beta" in refusal("old", settings)
                if name == "early":
                    assert not refusal("old", f"{settings} import_from=alpha")
                else:
                    assert not refusal("new", settings, "supersede")
                assert not refusal("old", settings)
        with self.check("the parents of an imported directory keep their permissions"):
            assert Path(f"{work}/volume{work}").stat().st_mode & 0o777 == 0o710
        with self.check("local data counts again after a rollback to a release that keeps the records"):
            (work / "active.kdl").write_text(f'bind "{work}/volume{work}/old" "{work}/old"\n')
            assert not refusal("old", action="check boot")
            (work / "active.kdl").write_text('group "default"\n')
            message = refusal("old", action="check boot")
            assert "would hide" in message and "move this directory away" in message, message
        with self.check("no node starts on outdated data after a refused import"):
            for host in ("alpha", "beta"):
                assert "already has" in refusal("old", f"host={host} import_from=alpha records={work}/forgotten/default")
            assert not refusal("old")
        with self.check("removing importFrom after a refused import is accepted, but only for that directory"):
            (work / "other").mkdir()
            (work / "other/file").write_text("data")
            assert not refusal("old", f"records={work}/forgotten/default", "check boot")
            assert "would hide" in refusal("other", f"records={work}/forgotten/default", "check boot")
        with self.check("a state volume can be renamed"):
            assert not refusal("old", action="supersede")
            for action in ("check boot", "prepare"):
                assert not refusal("old", f"volume=large default_root=/srv/hotspare/large active_file={work}/running.kdl", action)
        with self.check("a state directory that has moved is not replaced with an empty one"):
            assert 'system.stateVersion = "26.05"' in refusal("new", "state_version=26.11")
            assert "no longer used" in refusal("new")
            Path(f"{work}/volume{work}/old").rename(f"{work}/volume{work}/new")
            assert not refusal("new")
        with self.check("a directory that the volume has lost is imported again only on request"):
            (work / "lossy").mkdir()
            lossy = f"root={work}/lossy default_root=$root records={work}/records/lossy"
            imported = Path(f"{work}/lossy{work}/old")
            assert not refusal("old", f"{lossy} import_from=alpha")
            imported.rename(imported.with_name("renamed"))
            assert "has disappeared" in refusal("old", lossy) and not imported.exists()
            assert not refusal("old", f"{lossy} import_from=alpha") and (imported / "file").exists()
        with self.check("a volume without bind mounts keeps its layout, unless its root is the only data directory"):
            (work / "direct/16").mkdir(parents=True)
            direct = f"root={work}/direct directories=()"
            assert not refusal("direct", direct)
            assert os.listdir(work / "direct") == ["16"]
            assert not refusal("direct/16", direct)
            assert 'system.stateVersion = "26.05"' in refusal("direct/17", f"{direct} state_version=26.11")
        with self.check("a database does not start with the empty or outdated directory of another version"):
            (work / "versions").mkdir()
            primary = f'mountpoint() {{ [ "$2" = {work}/versions ]; }}; systemctl() {{ true; }};'

            def version(number: int, action: str = "prepare", role: str = "") -> str:
                lists = f"records={work}/records/versions layout=({work}/db {work}/db/{number})"
                return refusal("db", f"{role} root={work}/versions default_root=$root {lists}", action)

            def initialise(number: int) -> None:
                data = Path(f"{work}/versions{work}/db/{number}")
                data.mkdir()
                (data / "PG_VERSION").write_text(str(number))

            assert not version(16)
            initialise(16)
            for action in ("prepare", "check boot"):
                assert f"current data in {work}/db/16," in version(17, action)
            initialise(17)
            assert not version(17, "check boot") and not version(17, "supersede", primary)
            for action in ("prepare", "check boot"):
                assert f"current data in {work}/db/17," in version(16, action)
            assert not version(17)
            (work / "versions/.hotspare-layout").unlink()
            assert not version(16)
        with self.check("the advice for a linked state directory does not rely on a link that other nodes lack"):
            (work / "linked").symlink_to("other")
            message = refusal("linked", action="check boot")
            assert f"use {work}/other" in message and "exclude" not in message, message
            assert "exclude" in refusal("other/file", action="check boot")
        with self.check("a directory does not stay in the place of the link that DynamicUser= needs"):
            public = work / "var/lib/app"
            (public / "empty").mkdir(parents=True)
            (public / "file").write_text("data")
            (work / "dynamic").mkdir()
            private = ("var/lib/private/app", f"root={work}/dynamic default_root=$root")
            assert f"replace {public} with a link" in refusal(*private, "check boot")
            assert not refusal(*private) and (public / "file").exists()
            (public / "file").unlink()
            (public / "empty").mkdir(exist_ok=True)
            assert not refusal(*private, "check boot")
            assert not refusal(*private) and not public.exists()
            public.symlink_to("../../other")
            assert not refusal(*private, "check boot")
            assert not refusal(*private) and public.is_symlink()
        with self.check("a state directory is replaced with its parent only if nothing has to be imported"):
            (work / "media/films").mkdir(parents=True)
            (work / "media/films/original").write_text("data")
            (work / "media.kdl").write_text(f'bind "{work}/volume{work}/media/films" "{work}/media/films"\n')
            media = f"records={work}/records/media active_file={work}/media.kdl"
            assert not refusal("media/films", media, "supersede")
            assert not refusal("media", media, "check boot")
            (work / "booted.kdl").write_text(f'bind "{work}/volume{work}/media" "{work}/media"\n')
            assert not refusal("media", f"{media} active_file={work}/booted.kdl checked={work}/absent", "admit")
            assert "already has its subdirectory" in refusal("media", f"{media} import_from=beta", "check boot")
            assert "would hide" in refusal("media", f"{media} active_file={work}/active.kdl", "check boot")
            (work / "media/song").write_text("data")
            assert "already has its subdirectory" in refusal("media", media, "check boot")
