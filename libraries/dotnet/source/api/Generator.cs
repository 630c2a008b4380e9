/// <summary>A generator of Python that stays in the server. Each item takes one request. You can read it only once.</summary>
public sealed class Generator : IDisposable
{
    private readonly Lease _lease;
    private bool _isDone;

    internal Generator(Lease lease)
    {
        _lease = lease;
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

    /// <summary>Releases the generator with the next call.</summary>
    public void Dispose()
    {
        _lease.Release();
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

        var request = new RequestWriter(_lease.Hit, "do", "next", _lease) { Token = token };
        var reply = await _lease.Hit.ExchangeAsync(request, isAsync).ConfigureAwait(false);
        _isDone = reply.IsSet("done");
        if (_isDone)
        {
            Dispose();
        }

        Current = reply.Decode("value");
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
