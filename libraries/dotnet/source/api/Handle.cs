/// <summary>An object that stays in the server, until you dispose of it or the Hit ends. It can be an argument in the same Hit.</summary>
public sealed class Handle : IDisposable
{
    internal readonly Lease Lease;

    internal Handle(Lease lease, string name)
    {
        Lease = lease;
        Name = name;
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

    /// <summary>Releases the object with the next call. It sends nothing itself, and never blocks.</summary>
    public void Dispose()
    {
        Lease.Release();
    }
}
