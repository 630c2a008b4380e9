// Buffers the items of a C server's generator until the caller reads them.
private sealed class Batches
{
    private const int FirstItems = 16; // A loop that ends early wastes little.
    private const int MaxItems = 512;
    private const int QuickMilliseconds = 50; // A quicker batch doubles the next one, and a slower one halves it.

    private readonly Queue<object> _items = new Queue<object>();
    private readonly Func<int, bool, CancellationToken, Task<ReplyReader>> _next;
    private int _size = FirstItems;
    private bool _isComplete; // The server has no more items, and none has been dropped.

    public Batches(Func<int, bool, CancellationToken, Task<ReplyReader>> next)
    {
        _next = next;
    }

    // Returns whether there is an item to take.
    public async Task<bool> FillAsync(bool isAsync, CancellationToken token)
    {
        token.ThrowIfCancellationRequested();
        while (_items.Count == 0 && !_isComplete)
        {
            var watch = Stopwatch.StartNew();
            var reply = await _next(_size, isAsync, token).ConfigureAwait(false);
            _size = watch.ElapsedMilliseconds < QuickMilliseconds ? Math.Min(2 * _size, MaxItems) : Math.Max(_size / 2, 1);
            Expect<List<object>>(reply.Decode("value"), "the batch").ForEach(_items.Enqueue);
            _isComplete = reply.IsSet("done");
        }

        return _items.Count > 0;
    }

    public object Take()
    {
        return _items.Dequeue();
    }

    public void Drop()
    {
        _isComplete = false;
        while (_items.Count > 0)
        {
            ReleaseHandles(Take());
        }
    }

    // Also finds the handles in tuples, records and other containers.
    private static void ReleaseHandles(object item)
    {
        if (item is Handle)
        {
            ((Handle)item).Dispose();
        }
        else if (item is Marker)
        {
            ReleaseHandles(((Marker)item).Value);
        }
        else if (item is IDictionary || item is List<object>)
        {
            foreach (var part in item is IDictionary ? ((IDictionary)item).Values : (ICollection)item)
            {
                ReleaseHandles(part);
            }
        }
    }
}
