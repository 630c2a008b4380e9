/// <summary>A generator in the server, which you can read once. Python sends single items, and a C server sends batches.</summary>
public sealed class Generator : IDisposable
{
    private readonly Lease _lease;
    private readonly Batches _batches; // Null if each item takes one request.
    private bool _isDone;
    private bool _hasFlags; // Whether the caller's type for the items has any.
    private Exception _interruption; // Why a batch was lost, if one was. The generator cannot continue after that.

    internal Generator(Lease lease, bool hasBatches)
    {
        _lease = lease;
        _batches = hasBatches ? new Batches(NextAsync) : null;
    }

    /// <summary>Gets the last item. After the end, it gets the value that the generator has returned.</summary>
    public object Current { get; private set; }

    /// <summary>Reads the remaining items. The end of the loop disposes of the generator.</summary>
    /// <typeparam name="T">The type of the items.</typeparam>
    /// <param name="cancellationToken">Asks the server to stop.</param>
    /// <returns>The items.</returns>
    /// <exception cref="InvalidOperationException">The generator has already ended.</exception>
    public IEnumerable<T> Items<T>(CancellationToken cancellationToken = default(CancellationToken))
    {
        using (Unfinished())
        {
            while (StepAsync<T>(false, cancellationToken).GetAwaiter().GetResult())
            {
                yield return CurrentAs<T>();
            }
        }
    }

#if NET
    /// <summary>Like <see cref="Items{T}"/>, for <c>await foreach</c>. Pass a token with <c>WithCancellation</c>.</summary>
    /// <typeparam name="T">The type of the items.</typeparam>
    /// <returns>The items.</returns>
    public IAsyncEnumerable<T> ItemsAsync<T>()
    {
        return new AsyncItems<T>(token => Task.FromResult(Unfinished()), CancellationToken.None);
    }
#endif

    /// <summary>Reads the next item into <see cref="Current"/>, and blocks no thread.</summary>
    /// <param name="cancellationToken">Asks the server to stop.</param>
    /// <returns>False at the end.</returns>
    public Task<bool> MoveNextAsync(CancellationToken cancellationToken = default(CancellationToken))
    {
        return StepAsync<object>(true, cancellationToken);
    }

    /// <summary>Releases the generator and any handles in its unread items. The server learns of this with the next call.</summary>
    public void Dispose()
    {
        _lease.Release();
        if (_batches != null)
        {
            _batches.Drop();
        }
    }

    // Returns null unless a generator can become this type.
    internal static Type ItemTypeOf(Type type)
    {
        var definition = type.IsGenericType ? type.GetGenericTypeDefinition() : null;
        var isLoop = definition == typeof(IEnumerable<>);
#if NET
        isLoop |= definition == typeof(IAsyncEnumerable<>);
#endif
        return isLoop ? type.GetGenericArguments()[0] : null;
    }

    internal object ItemsAs(Type type)
    {
        var item = ItemTypeOf(type);
        var blocks = typeof(IEnumerable).IsAssignableFrom(type);
        return item == null ? null : typeof(Generator).GetMethod(blocks ? "Items" : "ItemsAsync").MakeGenericMethod(item)
            .Invoke(this, blocks ? new object[] { CancellationToken.None } : null);
    }

    // A second loop would otherwise be silently empty.
    private Generator Unfinished()
    {
        if (_isDone)
        {
            throw new InvalidOperationException("cannot loop over this generator: it has ended; keep its items in a list, or call its method again");
        }

        return this;
    }

    // A batch of 0 asks for a single item.
    private async Task<ReplyReader> NextAsync(int batch, bool isAsync, CancellationToken token)
    {
        var request = new RequestWriter(_lease.Hit, "do", "next", _lease) { Token = token, AcceptsMembers = _hasFlags };
        if (_interruption != null)
        {
            throw new InvalidOperationException(
                "cannot read on in this generator: a batch has not arrived, so items may be missing; call its method again", _interruption);
        }

        if (batch > 0)
        {
            request.AddBatch(batch);
        }

        try
        {
            return await _lease.Hit.ExchangeAsync(request, isAsync).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            _interruption = batch > 0 && (error is Failed || error.InnerException is Failed) ? error : null;
            throw;
        }
    }

    internal T CurrentAs<T>()
    {
        return Conversion.To<T>(Current, "the item of a generator", "");
    }

    internal async Task<bool> StepAsync<T>(bool isAsync, CancellationToken token)
    {
        _hasFlags = Target<T>.HasFlags;
        if (_isDone)
        {
            return false;
        }

        ReplyReader reply = null;
        if (_batches == null)
        {
            reply = await NextAsync(0, isAsync, token).ConfigureAwait(false);
            _isDone = reply.IsSet("done");
        }
        else
        {
            _isDone = !await _batches.FillAsync(isAsync, token).ConfigureAwait(false);
        }

        if (_isDone)
        {
            Dispose();
        }

        Current = reply != null ? reply.Decode("value") : _isDone ? null : _batches.Take();
        return !_isDone;
    }
}
