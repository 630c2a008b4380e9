#if NET
// The items of a generator for `await foreach`. Each loop calls `start` for its generator.
private sealed class AsyncItems<T> : IAsyncEnumerable<T>
{
    private readonly Func<CancellationToken, Task<Generator>> _start;
    private readonly CancellationToken _token;

    public AsyncItems(Func<CancellationToken, Task<Generator>> start, CancellationToken token)
    {
        _start = start;
        _token = token;
    }

    public IAsyncEnumerator<T> GetAsyncEnumerator(CancellationToken cancellationToken)
    {
        return new Loop(this, cancellationToken);
    }

    private sealed class Loop : IAsyncEnumerator<T>
    {
        private readonly CancellationTokenSource _both; // Null unless both the call and the loop have a token.
        private readonly CancellationToken _token;
        private readonly Task<Generator> _started;

        public Loop(AsyncItems<T> items, CancellationToken token)
        {
            _both = token.CanBeCanceled && items._token.CanBeCanceled ? CancellationTokenSource.CreateLinkedTokenSource(token, items._token) : null;
            _token = _both != null ? _both.Token : token.CanBeCanceled ? token : items._token;
            _started = items._start(_token);
        }

        public T Current
        {
            get { return _started.Result.CurrentAs<T>(); }
        }

        public async ValueTask<bool> MoveNextAsync()
        {
            return await (await _started.ConfigureAwait(false)).StepAsync<T>(true, _token).ConfigureAwait(false);
        }

        public async ValueTask DisposeAsync()
        {
            using (_both)
            {
                if ((await Task.WhenAny(_started).ConfigureAwait(false)).IsCompletedSuccessfully)
                {
                    _started.Result.Dispose();
                }
            }
        }
    }
}
#endif
