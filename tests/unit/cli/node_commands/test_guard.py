"""`ringrift guard` hands its options to the watched node."""

from pathlib import Path


def test_the_guard_passes_on_options_messages_and_the_exit_code(cli, stub, patch_function):
    async def watch(arguments, _environment, display):
        display.show_message(" ".join(arguments))
        return 7

    patch_function("p2p.local_cluster.watchdog.run_with_watchdog", watch)
    folders = stub("ringrift_core.config.environment.ensure_temporary_folder")
    assert cli("guard --spot --data-dir here", 7).stdout == "--spot --data-dir here\n"
    assert folders[0].data_dir == Path("here")
