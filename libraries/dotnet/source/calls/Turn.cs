// A call's place among the requests of its Hit. A call that must first send a request of its own, such as `list`, holds the turn throughout, so
// that no later call overtakes it. It also takes the pending releases at its start: the caller may dispose of an argument before it awaits the
// call, and the server would release that object before running the method.
private sealed class Turn : IDisposable
{
    private readonly Zhit _hit;

    public Turn(Zhit hit)
    {
        _hit = hit;
        Released = hit._released.TakeAll();
    }

    public long[] Released { get; private set; }

    public bool IsHeld { get; private set; }

    public async Task TakeAsync(bool isAsync, CancellationToken token)
    {
        if (!IsHeld)
        {
            await _hit.TakeTurnAsync(isAsync, token).ConfigureAwait(false);
            IsHeld = true;
        }
    }

    public bool TryTake()
    {
        return IsHeld = IsHeld || _hit._turn.Wait(0);
    }

    public void OnSent()
    {
        Released = Array.Empty<long>();
    }

    // Leaves unsent releases to the next call. It may run twice.
    public void Dispose()
    {
        if (Released.Length > 0)
        {
            _hit._released.Add(Released);
            Released = Array.Empty<long>();
        }

        if (IsHeld)
        {
            IsHeld = false;
            _hit._turn.Release();
        }
    }
}
