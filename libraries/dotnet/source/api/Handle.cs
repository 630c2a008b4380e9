/// <summary>An object that stays in the server, until you dispose of it or the Hit ends. It can be an argument in the same Hit or session.</summary>
public sealed class Handle : IDisposable
{
    internal readonly Lease Lease;

    private readonly string _class; // With its module.

    internal Handle(Lease lease, string type)
    {
        Lease = lease;
        _class = type;
        Name = type.Substring(type.IndexOf(':') + 1);
        lease.Hit._hasNativeObjects = type.StartsWith("native:", StringComparison.Ordinal);
    }

    /// <summary>Gets the name of the object's type without its module.</summary>
    public string Name { get; private set; }

    /// <summary>Like <see cref="Zhit.Call(string, object[])"/>, for a method of this object.</summary>
    /// <param name="method">The name of the method.</param>
    /// <param name="arguments">Its arguments.</param>
    /// <returns>The result.</returns>
    public object Call(string method, params object[] arguments)
    {
        return Call<object>(method, arguments);
    }

    /// <summary>Like <see cref="Zhit.Call{T}(string, object[])"/>, for a method of this object.</summary>
    /// <typeparam name="T">The type of the result.</typeparam>
    /// <param name="method">The name of the method.</param>
    /// <param name="arguments">Its arguments.</param>
    /// <returns>The result.</returns>
    public T Call<T>(string method, params object[] arguments)
    {
        return Lease.Hit.CallMethodAsync<T>(Lease, method, arguments, false).GetAwaiter().GetResult();
    }

    /// <summary>Like <see cref="Call(string, object[])"/>, but blocks no thread.</summary>
    /// <param name="method">The name of the method.</param>
    /// <param name="arguments">Its arguments.</param>
    /// <returns>The result.</returns>
    public Task<object> CallAsync(string method, params object[] arguments)
    {
        return CallAsync<object>(method, arguments);
    }

    /// <summary>Like <see cref="Call{T}(string, object[])"/>, but blocks no thread.</summary>
    /// <typeparam name="T">The type of the result.</typeparam>
    /// <param name="method">The name of the method.</param>
    /// <param name="arguments">Its arguments.</param>
    /// <returns>The result.</returns>
    public Task<T> CallAsync<T>(string method, params object[] arguments)
    {
        return Lease.Hit.CallMethodAsync<T>(Lease, method, arguments, true);
    }

    /// <summary>Returns text for <see cref="Restore(string)"/> in a later web request of this session. Don't dispose of the handle until then.</summary>
    /// <returns>The text, which does not contain the session's key.</returns>
    /// <exception cref="InvalidOperationException">The Hit is not a session.</exception>
    public string Save()
    {
        var hash = Lease.Hit.SessionHash();
        if (hash == null)
        {
            throw new InvalidOperationException("cannot save this handle: its object ends with this Hit; start a session with the option ttl");
        }

        return hash + "." + Lease.NumberIn(Lease.Hit).ToString(CultureInfo.InvariantCulture) + "." + _class;
    }

    /// <summary>Releases the object with the next call. It sends nothing itself, and never blocks.</summary>
    public void Dispose()
    {
        Lease.Release();
    }
}
