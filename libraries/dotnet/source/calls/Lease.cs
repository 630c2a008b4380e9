// The number of a handle or generator in its Hit.
internal sealed class Lease
{
    public readonly Zhit Hit;

    private readonly long _number;
    private int _isReleased;

    public Lease(Zhit hit, long number)
    {
        Hit = hit;
        _number = number;
        hit._released.OnLease();
    }

    public long NumberIn(Zhit hit)
    {
        if (hit != Hit && (hit._sessionKey == null || hit._sessionKey != Hit._sessionKey))
        {
            throw new ArgumentException("cannot send this handle: it belongs to another Hit");
        }

        if (_isReleased != 0)
        {
            throw new ObjectDisposedException(null, "cannot use this handle or generator after its Dispose");
        }

        return _number;
    }

    public void Release()
    {
        if (Interlocked.Exchange(ref _isReleased, 1) == 0)
        {
            Hit._released.Add(new[] { _number });
        }
    }
}

// The numbers that the next call releases.
private sealed class Releases
{
    private readonly List<long> _numbers = new List<long>();
    private long _live; // The leases whose release the server has not answered yet.

    public bool HasLiveObjects
    {
        get { return Interlocked.Read(ref _live) > 0; }
    }

    public bool IsEmpty
    {
        get { return _numbers.Count == 0; }
    }

    public void OnLease()
    {
        Interlocked.Increment(ref _live);
    }

    public void OnAnswered(int releases)
    {
        Interlocked.Add(ref _live, -releases);
    }

    public void Add(long[] numbers)
    {
        lock (_numbers)
        {
            _numbers.AddRange(numbers);
        }
    }

    public long[] TakeAll()
    {
        lock (_numbers)
        {
            var all = _numbers.Count == 0 ? Array.Empty<long>() : _numbers.ToArray();
            _numbers.Clear();
            return all;
        }
    }
}
