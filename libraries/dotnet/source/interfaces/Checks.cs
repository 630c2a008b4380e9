// The binding of one method of an interface at its Check or first call, by addresses and pool. Its calls carry the parameter names from that time,
// so that a later release of the server can refuse them if the parameters have moved. The cached signatures cannot serve here: an error drops them,
// and the next ones would describe the new order. Nothing is ever evicted, because the interface would silently become unchecked.
private sealed class Checks
{
    private readonly object _lock = new object();
    private volatile Dictionary<string, Binding> _passed; // Replaced as a whole, so that calls need no lock. Null at first.

    // Takes one binding for each class with this method. A later check follows renames, but does not excuse a move, which it misses if the
    // interface has names of its own.
    public void OnPassed(Zhit hit, List<Binding> bindings)
    {
        lock (_lock)
        {
            var passed = _passed == null ? new Dictionary<string, Binding>() : new Dictionary<string, Binding>(_passed);
            Binding earlier;
            if (!passed.TryGetValue(hit.PoolKey(), out earlier) || !bindings.Exists(now => now.HasMovedSince(For(earlier, now.Owner))))
            {
                passed[hit.PoolKey()] = bindings[0];
                _passed = passed;
            }
        }
    }

    // Returns the names that a call must carry, or null. The first call with this Hit's pool counts as a check, up to a limit for programs
    // that keep using new addresses.
    public string[] OnCall(Zhit hit, Binding binding)
    {
        var passed = _passed;
        Binding first;
        if (passed != null && passed.TryGetValue(hit.PoolKey(), out first))
        {
            return For(first, binding.Owner).Names;
        }

        if (binding.Signature != null && (passed == null || passed.Count < MaxKnownServers))
        {
            OnPassed(hit, new List<Binding> { binding });
        }

        return binding.Names;
    }

    // A handle may be of a derived class, or even of one that the server did not have yet.
    private static Binding For(Binding passed, string owner)
    {
        var binding = owner == passed.Owner ? passed : passed.Catalog.Bind(passed.Operation, owner);
        return binding.Signature == null ? passed : binding;
    }
}
