/// <summary>A generator in the server, which you can read once. Python sends single items, and a C server sends batches.</summary>
public sealed class Generator : IDisposable
{
    private readonly Lease _lease;
    private readonly Batches _batches; // Null if each item takes one request.
    private bool _isDone;

    internal Generator(Lease lease, bool hasBatches)
    {
        _lease = lease;
        _batches = hasBatches ? new Batches() : null;
    }

    /// <summary>Gets the last item. After the end, it gets the value that the generator has returned.</summary>
    public object Current { get; private set; }

    /// <summary>Reads the remaining items. The end of the loop disposes of the generator.</summary>
    /// <typeparam name="T">The type of the items.</typeparam>
    /// <param name="cancellationToken">Asks the server to stop.</param>
    /// <returns>The items.</returns>
    public IEnumerable<T> Items<T>(CancellationToken cancellationToken = default(CancellationToken))
    {
        using (this)
        {
            while (StepAsync(false, cancellationToken).GetAwaiter().GetResult())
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
        return new AsyncItems<T>(this, CancellationToken.None);
    }
#endif

    /// <summary>Reads the next item into <see cref="Current"/>, and blocks no thread.</summary>
    /// <param name="cancellationToken">Asks the server to stop.</param>
    /// <returns>False at the end.</returns>
    public Task<bool> MoveNextAsync(CancellationToken cancellationToken = default(CancellationToken))
    {
        return StepAsync(true, cancellationToken);
    }

    /// <summary>Releases the generator with the next call, and the handles in items that you have not read.</summary>
    public void Dispose()
    {
        _lease.Release();
        if (_batches != null)
        {
            _batches.Drop();
        }
    }

    private T CurrentAs<T>()
    {
        return Conversion.To<T>(Current, "the item of a generator", "");
    }

    private async Task<bool> StepAsync(bool isAsync, CancellationToken token)
    {
        if (_isDone)
        {
            return false;
        }

        ReplyReader reply = null;
        if (_batches == null)
        {
            var request = new RequestWriter(_lease.Hit, "do", "next", _lease) { Token = token };
            reply = await _lease.Hit.ExchangeAsync(request, isAsync).ConfigureAwait(false);
            _isDone = reply.IsSet("done");
        }
        else
        {
            _isDone = !await _batches.FillAsync(_lease, isAsync, token).ConfigureAwait(false);
        }

        if (_isDone)
        {
            Dispose();
        }

        Current = reply != null ? reply.Decode("value") : _isDone ? null : _batches.Take();
        return !_isDone;
    }

#if NET
    private sealed class AsyncItems<T> : IAsyncEnumerable<T>, IAsyncEnumerator<T>
    {
        private readonly Generator _generator;
        private readonly CancellationToken _token;

        public AsyncItems(Generator generator, CancellationToken token)
        {
            _generator = generator;
            _token = token;
        }

        public T Current
        {
            get { return _generator.CurrentAs<T>(); }
        }

        public IAsyncEnumerator<T> GetAsyncEnumerator(CancellationToken cancellationToken)
        {
            return new AsyncItems<T>(_generator, cancellationToken);
        }

        public ValueTask<bool> MoveNextAsync()
        {
            return new ValueTask<bool>(_generator.MoveNextAsync(_token));
        }

        public ValueTask DisposeAsync()
        {
            _generator.Dispose();
            return default(ValueTask);
        }
    }
#endif
}
