import gc


def freeze_garbage(*, again: bool = False) -> None:
    if again:
        gc.unfreeze()
    gc.collect()
    gc.freeze()
    gc.disable()


def has_usual_capabilities() -> bool:
    """Return whether this process has all capabilities up to CAP_SYS_NICE."""
    from pyvrrp.kernel.system import permitted_capabilities

    try:
        return not ((1 << 24) - 1) & ~permitted_capabilities()
    except OSError:
        return False
