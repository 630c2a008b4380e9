// Only a call through an interface has a binding.
private async Task<T> CallMethodAsync<T>(Lease target, string method, object[] arguments, bool isAsync, Binding binding = null)
{
    var request = new RequestWriter(this, "method", NotNull(method, "method"), target)
    {
        IsTyped = Target<T>.IsTyped, Binding = binding, MayBorrow = !isAsync,
    };
    request.AddArguments(arguments);
    if (binding != null || request.HasManyItemsInArrays)
    {
        _isCatalogOnlyForLists = false;
    }
    else if (_isCatalogOnlyForLists || (request.WantsCatalog && _catalog == null))
    {
        _isCatalogOnlyForLists = true;
        request.WriteArraysAsJson();
    }

    var catalog = request.WantsCatalog ? CatalogFor(request) : _catalog ?? Catalog.None;
    if (catalog != null)
    {
        request.FillGaps(catalog, _hasListed); // Otherwise RunCallAsync does.
    }

    if (_mustAskForExit)
    {
        request.AskForExit();
    }

    var reply = await ExchangeAsync(request, isAsync).ConfigureAwait(false);
    var value = reply.Decode("value");
    try
    {
        if (request.Into != null && value is Generator)
        {
            throw new NotSupportedException("cannot use Into for " + method + ": the server sends no pieces; upgrade its zhit");
        }

        if (request.Into != null && value is byte[] && typeof(T) == typeof(object))
        {
            throw new InvalidCastException("cannot use Into for the result of " + method + ": it is bytes, not pieces; use Call<byte[]>");
        }

        return Conversion.ToResult<T>(value, method);
    }
    catch
    {
        reply.ReleaseHandles();
        throw;
    }
}

private async Task OpenInstanceAsync(object[] arguments, bool isAsync)
{
    var request = new RequestWriter(this, "do", "open", null) { MayBorrow = !isAsync };
    request.AddArguments(arguments);
    request.FillGaps(Catalog.None, false); // Only a Python class takes arguments here.
    if (request.Source != null || request.Into != null)
    {
        throw new ArgumentException("cannot open a class with a Stream or an Into: pass it to a method");
    }

    _mustAskForExit = false;
    try
    {
        var reply = await ExchangeAsync(request, isAsync).ConfigureAwait(false);
        _mustClose = reply.IsSet("close") && !_keepsSession;
    }
    catch
    {
        Abort("the class could not be opened"); // Otherwise the next call would create an instance without arguments.
        throw;
    }
}

private Task<ReplyReader> ExchangeAsync(RequestWriter request, bool isAsync)
{
    return _tracing == null ? RunCallAsync(request, isAsync) : RunCallInSpanAsync(request, isAsync);
}

private Task<ReplyReader> RunCallInSpanAsync(RequestWriter request, bool isAsync)
{
    return _tracing.RunAsync(request, () => RunCallAsync(request, isAsync));
}

private async Task<ReplyReader> RunCallAsync(RequestWriter request, bool isAsync)
{
    var released = _released.TakeAll();
    var reply = new ReplyReader(this, request.Into, request.IsTyped);
    Transfer transfer = null;
    var hasTurn = false;
    try
    {
        if (request.WantsCatalog) // Both requests share one turn, so that a later call cannot overtake this one.
        {
            await TakeTurnAsync(isAsync, request.Token).ConfigureAwait(false);
            hasTurn = true;
            var catalog = CatalogFor(request) ?? await ListWithinTurnAsync(isAsync, request.Token).ConfigureAwait(false);
            request.FillGaps(catalog, _hasListed);
        }

        transfer = new Transfer(request.Finish(released), reply, request.Progress, isAsync, request.Token) { HasTurn = hasTurn };
        await RunAsync(transfer).ConfigureAwait(false);
    }
    catch
    {
        if (transfer == null || !transfer.HasBegun)
        {
            _released.Add(released);
        }

        throw;
    }
    finally
    {
        if (hasTurn)
        {
            _turn.Release();
        }
    }

    if (reply.IsSet("exit"))
    {
        _hasExit = true;
    }

    if (request.AsksForExit && (_hasExit || reply.HasValue)) // After an error, the instance may not exist yet.
    {
        _mustAskForExit = false;
    }

    reply.Finish();
    return reply;
}
