// A resumed session has sent no `open`, so its class may have __exit__ until a reply says otherwise.
private bool MayHaveExit
{
    get { return _hasExit || (_endsSession && _mustAskHowToEnd); }
}

private static ArgumentException AsynchronousWith()
{
    return new ArgumentException("cannot run an asynchronous block in With: it would commit before the block has finished; use WithAsync");
}

private static InvalidOperationException WithTooEarly()
{
    return new InvalidOperationException(
        "cannot use With on a Hit with a ttl: __exit__ runs only when the session ends; use With in the session's last web request");
}

private static void RequireSynchronous(Delegate block, Type result)
{
    if (IsAsynchronous(NotNull(block, "block")) || IsTask(result))
    {
        throw AsynchronousWith();
    }
}

private static T NotTask<T>(T result)
{
    if (result != null && IsTask(result.GetType()))
    {
        throw new ArgumentException("cannot commit: the block returned a task, which may yet fail; use WithAsync, and await the task in the block");
    }

    return result;
}

// Returns whether the block must open the instance.
private bool BeginWith(object[] arguments)
{
    if (_isInBlock)
    {
        throw new InvalidOperationException("cannot begin a second block on this Hit: the first one closes it; create a new Hit");
    }

    var isResumed = LineOfOption("hit") != null;
    if (isResumed && _keepsSession)
    {
        throw WithTooEarly();
    }

    if (isResumed && (arguments == null || !Array.TrueForAll(arguments, argument => argument is CancellationToken)))
    {
        throw new ArgumentException("cannot pass arguments to a resumed session: it already has its instance; pass them in its first web request");
    }

    _isInBlock = true;
    return !isResumed;
}

private async Task<T> RunWithAsync<T>(Func<Task<T>> block, object[] arguments)
{
    var mustOpen = BeginWith(arguments);
    var result = default(T);
    ExceptionDispatchInfo thrown = null; // C# 5 cannot await in a catch block.
    try
    {
        if (mustOpen)
        {
            await OpenAsync(arguments).ConfigureAwait(true); // The block is the caller's code, and may need its context.
        }

        result = NotTask(await block().ConfigureAwait(false));
        await CommitAsync(true).ConfigureAwait(false);
    }
    catch (Exception error)
    {
        thrown = ExceptionDispatchInfo.Capture(error);
    }

    await EndAsync(thrown == null ? Ending.Close : Ending.Thrown, true).ConfigureAwait(false);
    if (thrown != null)
    {
        thrown.Throw();
    }

    return result;
}

// Runs __exit__ without an exception, if the class has it. Nothing else in this client does.
private async Task CommitAsync(bool isAsync)
{
    if (!MayHaveExit || _keepsSession)
    {
        return;
    }

    using (var turn = new Turn(this))
    {
        if (!turn.TryTake())
        {
            throw CannotCommit("a call is still running, and may yet fail; await every call", _asked - 1);
        }

        if (_isUnfinished)
        {
            throw CannotCommit("the last call timed out or was cancelled, so its work may be incomplete; catch its error outside With", _asked);
        }

        if (_abortReason != null && _over == null)
        {
            throw CannotCommit(_abortReason + "; leave closing to With", _asked);
        }

        await CloseInstanceAsync(new RequestWriter(this, "do", "close", null), isAsync, turn).ConfigureAwait(false);
    }
}

private Lost CannotCommit(string cause, long answered)
{
    return NewLost(ConnectionFailed, "cannot commit: " + cause, answered, _asked);
}

// Disconnecting rolls back too, but the caller might then run into the transaction's locks. Its own exception stays here, because the message
// may contain secrets.
private Task RollBackAsync(bool isAsync)
{
    var request = new RequestWriter(this, "do", "close", null);
    request.AddRaised("the caller's block did not end normally");
    return CloseInstanceAsync(request, isAsync);
}

// Takes what the reply to a call or to `open` says about the end of the Hit. It throws if that end could not be right.
private void LearnEnding(RequestWriter request, ReplyReader reply)
{
    if (!request.AsksHowToEnd)
    {
        return;
    }

    var hasExit = reply.IsSet("exit");
    if (hasExit)
    {
        _hasExit = true;
    }
    else if (reply.IsSet("close"))
    {
        _canCloseFail = true;
    }

    if (hasExit || _canCloseFail || reply.HasValue) // After an error, the instance may not exist yet.
    {
        _mustAskHowToEnd = false;
    }

    if (hasExit && request.IsOutsideBlock)
    {
        Abort("the Hit is closed, because its class needs hit.With");
        throw new InvalidOperationException(
            "cannot use a class with __exit__ outside hit.With: closing cannot tell whether to commit; "
            + "move the calls into hit.With(() => { ... }) or await hit.WithAsync(async () => { ... }), which also replace Open");
    }

    if (hasExit && _isInBlock && _keepsSession)
    {
        throw WithTooEarly();
    }
}
