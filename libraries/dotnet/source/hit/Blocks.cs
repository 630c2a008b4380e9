private static ArgumentException AsynchronousBlock()
{
    return new ArgumentException(
        "cannot run later: the block is asynchronous, so the calls after an await would be missing; await before the block, and remove `async`");
}

private static TBlock Synchronous<TBlock>(TBlock block)
    where TBlock : class
{
    if (IsAsynchronous((Delegate)(object)NotNull(block, "block")))
    {
        throw AsynchronousBlock();
    }

    return block;
}

private static bool IsAsynchronous(Delegate block)
{
    return Array.Exists(block.GetInvocationList(), part => part.Method.IsDefined(typeof(AsyncStateMachineAttribute), false));
}

private static bool IsTask(Type type)
{
    return typeof(Task).IsAssignableFrom(type) || (type.IsValueType && type.FullName.StartsWith("System.Threading.Tasks.ValueTask", StringComparison.Ordinal));
}

private static Func<Placeholder, object> WithResult(Action<Placeholder> block)
{
    return server =>
    {
        block(server);
        return null;
    };
}

private async Task<T> RunBlockAsync<T>(Func<Placeholder, T> block, object[] arguments, bool isAsync)
{
    if (_keepsSession || _endsSession)
    {
        throw new InvalidOperationException("cannot run later in a session: it closes its Hit; remove ttl and hit, or use Call");
    }

    RequireUnused();
    var calls = new QueuedCalls(this);
    try
    {
        var result = block(calls.Open(arguments));
        calls.Seal();
        if (result != null && IsTask(result.GetType()))
        {
            throw AsynchronousBlock();
        }

        RequireUnused();
        var catalog = calls.WantsCatalog ? KnownCatalog() : null;
        if (calls.NeedsNewer(catalog))
        {
            catalog = await ListInOtherHitAsync(isAsync, calls.Token).ConfigureAwait(false);
        }

        var request = calls.ToRequest(catalog ?? Catalog.None);
        var sent = _tracing == null ? SendBlockAsync(request, calls, isAsync) : _tracing.RunAsync(request, () => SendBlockAsync(request, calls, isAsync));
        await sent.ConfigureAwait(false);
        return result;
    }
    catch (Exception error)
    {
        calls.OnFailure(error);
        throw;
    }
    finally
    {
        Leave(_turn.Wait(0)); // The server has closed the instance itself.
        if (_tracing != null)
        {
            _tracing.End();
        }
    }
}

private void RequireUnused()
{
    if (_asked > 0 || _abortReason != null || _turn.CurrentCount == 0)
    {
        throw new InvalidOperationException("cannot run later: this Hit has been used or closed; create a new one, and call only the block's placeholders");
    }
}

// An enum or a typed call needs the signatures. In this Hit, `list` would make a Python factory create the instance, and `open` would then fail.
private async Task<Catalog> ListInOtherHitAsync(bool isAsync, CancellationToken token)
{
    var options = Encoding.UTF8.GetString(_options);
    using (var other = new Zhit(_addressList, options, credentials: _credentials, deadline: _deadline) { KeepConnection = KeepConnection })
    {
        return await other.ListForEncodingAsync(true, isAsync, token).ConfigureAwait(false);
    }
}

private async Task<ReplyReader> SendBlockAsync(RequestWriter request, QueuedCalls calls, bool isAsync)
{
    var reply = new ReplyReader(this, null, false) { Pieces = new List<ReplyReader>() };
    var transfer = new Transfer(request.Finish(Array.Empty<long>()), reply, null, isAsync, calls.Token) { IsLast = !calls.Token.CanBeCanceled };
    calls.MayHaveRun = true; // First, because a thread's abort can come at any point.
    try
    {
        await RunAsync(transfer).ConfigureAwait(false);
    }
    catch (Exception)
    {
        // Unless it is Lost, the end of the Hit is Busy or a failure to connect.
        var lost = _over as Lost;
        calls.MayHaveRun = transfer.HasBegun && (lost != null ? lost.MayHaveRun > 0 : _over == null);
        throw;
    }

    calls.OnReply(reply);
    return reply;
}
