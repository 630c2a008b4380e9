// Runs an action after a delay. A Timer would depend on the thread pool, which blocking calls may have exhausted.
private sealed class Alarm : IDisposable, IComparable<Alarm>
{
    private const int IdleMilliseconds = 5000; // Without alarms, their thread exits after this time.

    private static readonly Stopwatch Clock = Stopwatch.StartNew();
    private static readonly SortedSet<Alarm> Pending = new SortedSet<Alarm>(); // Its lock guards all fields.
    private static long s_count;
    private static long? s_wakesAt; // Null without a thread.

    private readonly Action _ring;
    private long _due;
    private long _number;

    // `ring` must neither block nor throw.
    public Alarm(Action ring)
    {
        _ring = ring;
    }

    public Alarm Start(long milliseconds)
    {
        lock (Pending)
        {
            _due = Clock.ElapsedMilliseconds + milliseconds + 1; // The clock rounds down.
            _number = ++s_count;
            if (s_wakesAt == null)
            {
                new Thread(RingAll) { IsBackground = true, Name = "zhit alarms" }.Start();
                s_wakesAt = 0;
            }
            else if (_due < s_wakesAt)
            {
                Monitor.Pulse(Pending);
            }

            Pending.Add(this);
            return this;
        }
    }

    public void Dispose()
    {
        lock (Pending)
        {
            Pending.Remove(this);
        }
    }

    public int CompareTo(Alarm other)
    {
        return _due == other._due ? _number.CompareTo(other._number) : _due.CompareTo(other._due);
    }

    private static void RingAll()
    {
        for (var alarm = AwaitNext(); alarm != null; alarm = AwaitNext())
        {
            alarm._ring();
        }
    }

    // Returns null if the thread must exit.
    private static Alarm AwaitNext()
    {
        lock (Pending)
        {
            for (long seen = -1; Pending.Count > 0 || seen != s_count;)
            {
                var first = Pending.Min;
                var now = Clock.ElapsedMilliseconds;
                if (first != null && first._due <= now)
                {
                    Pending.Remove(first);
                    return first;
                }

                var pause = first == null ? IdleMilliseconds : Math.Min(first._due - now, IdleMilliseconds);
                seen = s_count;
                s_wakesAt = now + pause;
                Monitor.Wait(Pending, (int)pause);
            }

            s_wakesAt = null;
            return null;
        }
    }
}
