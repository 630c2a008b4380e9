// The kept connections that are waiting for a Hit. Whoever removes one from the list owns it.
private static class IdleConnections
{
    private const int MaxCount = 128; // For all addresses together. It limits the sockets of a program that never reuses its credentials.

    // Each connection with the alarm that closes it, in the order in which they became idle. Its lock guards it.
    private static readonly List<KeyValuePair<Kept, Alarm>> All = new List<KeyValuePair<Kept, Alarm>>();

    public static void Add(Kept kept)
    {
        Kept surplus;
        lock (All)
        {
            All.Add(new KeyValuePair<Kept, Alarm>(kept, new Alarm(() => Expire(kept)).Start(kept.MillisecondsLeft)));
            surplus = All.Count > MaxCount ? RemoveAt(0) : null;
        }

        if (surplus != null)
        {
            surplus.Close();
        }
    }

    // Returns the most recently used connection that suits, or null.
    public static Kept Take(Func<Kept, bool> suits)
    {
        lock (All)
        {
            var index = All.FindLastIndex(entry => suits(entry.Key));
            return index < 0 ? null : RemoveAt(index);
        }
    }

    private static void Expire(Kept kept)
    {
        if (Take(one => one == kept) != null) // Otherwise a Hit has just taken it.
        {
            kept.Close();
        }
    }

    private static Kept RemoveAt(int index)
    {
        var entry = All[index];
        All.RemoveAt(index);
        entry.Value.Dispose();
        return entry.Key;
    }
}
