// Remembers the addresses that have just refused a connection or stayed silent, so that this process tries the others first.
// Windows takes 2 s to report a refusal. This only changes the order: a listener may be back at any moment, so none is ever skipped.
private static class Setbacks
{
    private const int DelayMilliseconds = 5000; // Longer than an attempt, and short enough for a restarted listener to get its share soon.
    private const int MaxAddresses = 1024; // An address that is never dialled again would otherwise stay forever.

    private static readonly Stopwatch Clock = Stopwatch.StartNew();
    private static readonly Dictionary<string, long> Ends = new Dictionary<string, long>(); // Its lock guards it.

    // `address` is an address as the caller wrote it, or one of its IP addresses with the port.
    public static bool IsRecent(string address)
    {
        lock (Ends)
        {
            long end;
            return Ends.TryGetValue(address, out end) && Clock.ElapsedMilliseconds < end;
        }
    }

    // While one Hit finds out whether a failed address is back, the others keep avoiding it.
    public static void OnAttempt(string address)
    {
        lock (Ends)
        {
            if (Ends.ContainsKey(address))
            {
                OnFailure(address);
            }
        }
    }

    public static void OnFailure(string address)
    {
        lock (Ends)
        {
            if (Ends.Count >= MaxAddresses && !Ends.ContainsKey(address))
            {
                Ends.Clear();
            }

            Ends[address] = Clock.ElapsedMilliseconds + DelayMilliseconds;
        }
    }

    public static void OnSuccess(string address)
    {
        lock (Ends)
        {
            Ends.Remove(address);
        }
    }
}
