import gc


def freeze_garbage(*, again: bool = False) -> None:
    if again:
        gc.unfreeze()
    gc.collect()
    gc.freeze()
    gc.disable()
