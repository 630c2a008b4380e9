/// <summary>Returns an object whose methods call the server. <c>PageCount</c> and <c>PageCountAsync</c> mean page_count or pageCount.</summary>
/// <typeparam name="T">
/// Your interface. Its methods take the arguments of <see cref="Call(string, object[])"/>, and block unless they return a task.
/// Further interfaces stand for handles.
/// </typeparam>
/// <returns>An object for this Hit. If the server lacks a method, its call throws <see cref="MissingMethodException"/>.</returns>
public T As<T>()
    where T : class
{
    return Proxy.Create<T>(new Remote(this, null));
}

/// <summary>Compares an interface, its records and its handles with the server's signatures. Call it when your application starts.</summary>
/// <typeparam name="T">The interface for <see cref="As{T}()"/>.</typeparam>
/// <param name="cancellationToken">Ends the wait for the server.</param>
/// <exception cref="Mismatch">They differ. The exception lists all differences.</exception>
public void Check<T>(CancellationToken cancellationToken = default(CancellationToken))
    where T : class
{
    CompareAsync(typeof(T), false, cancellationToken).GetAwaiter().GetResult();
}

/// <summary>Like <see cref="Check{T}"/>, but blocks no thread.</summary>
/// <typeparam name="T">The interface for <see cref="As{T}()"/>.</typeparam>
/// <param name="cancellationToken">Ends the wait for the server.</param>
/// <returns>A task that fails with <see cref="Mismatch"/> if they differ.</returns>
public Task CheckAsync<T>(CancellationToken cancellationToken = default(CancellationToken))
    where T : class
{
    return CompareAsync(typeof(T), true, cancellationToken);
}

/// <summary>Gives the exact name that a method, parameter, field or type of handles has in the server.</summary>
[AttributeUsage(AttributeTargets.Method | AttributeTargets.Parameter | AttributeTargets.Property | AttributeTargets.Field
    | AttributeTargets.Interface)]
public sealed class ServerNameAttribute : Attribute
{
    /// <summary>Creates the attribute.</summary>
    /// <param name="name">The name in the server.</param>
    public ServerNameAttribute(string name)
    {
        Name = NotNull(name, "name");
    }

    /// <summary>Gets the name in the server.</summary>
    public string Name { get; private set; }
}

/// <summary>An interface differs from the server's signatures.</summary>
public sealed class Mismatch : Exception
{
    internal Mismatch(Type type, List<string> differences)
        : base("cannot use " + type.Name + " with this server:" + string.Concat(differences.Select(one => Environment.NewLine + "  " + one)))
    {
        Differences = differences.AsReadOnly();
    }

    /// <summary>Gets one line for each difference.</summary>
    public IReadOnlyList<string> Differences { get; private set; }
}
