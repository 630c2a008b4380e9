/// <summary>Returns an object whose methods call the server. <c>PageCount</c> and <c>PageCountAsync</c> mean page_count or pageCount.</summary>
/// <typeparam name="T">
/// Your interface. Its methods take the arguments of <see cref="Call(string, object[])"/>, and block unless they return a task.
/// Further interfaces stand for handles.
/// </typeparam>
/// <returns>
/// An object for this Hit. A call throws <see cref="MissingMethodException"/> if the server lacks the method, and <see cref="Mismatch"/> if
/// the server has a parameter of the same name at another position.
/// </returns>
public T As<T>()
    where T : class
{
    _hasMethods = true;
    return Proxy.Create<T>(new Remote(this, null));
}

/// <summary>Compares an interface, its records and its handles with the server's signatures. Call it when your application starts.</summary>
/// <remarks>Once it passes, calls to the same addresses and pool fail if a later release of the server has moved their parameters.</remarks>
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

/// <summary>Returns C# with the server's interfaces, records, enums and names of errors. For a Python class, it uses the annotations.</summary>
/// <param name="name">The namespace and name of the main interface, such as "Shop.IPdf".</param>
/// <param name="forFramework">Writes C# 5 for .NET Framework.</param>
/// <returns>The text of a source file.</returns>
/// <exception cref="NotSupportedException">Two of the server's types have one name, or the client cannot call a method by its name.</exception>
public string WriteInterfaces(string name, bool forFramework = false)
{
    if (!Regex.IsMatch(NotNull(name, "name"), @"\A((?!\d)\w+\.)+(?!\d)\w+\z") || name.Split('.').Any(part => part == "Zhit" || Identifiers.Escape(part) != part))
    {
        throw new ArgumentException("cannot name the interface " + name + ": write a namespace and a name, such as Shop.IPdf, without Zhit or keywords");
    }

    return SourceWriter.Run(AskCatalogAsync(true, false, CancellationToken.None, withDocs: true).GetAwaiter().GetResult(), name, forFramework);
}

/// <summary>Lets <see cref="Check{T}"/> also compare this interface with the annotations of a Python class.</summary>
[AttributeUsage(AttributeTargets.Interface)]
public sealed class AnnotatedAttribute : Attribute
{
}

/// <summary>Sends a record or enum as this dataclass or enum of Python, instead of a dict or a number.</summary>
[AttributeUsage(AttributeTargets.Class | AttributeTargets.Struct | AttributeTargets.Enum, Inherited = false)]
public sealed class PythonClassAttribute : Attribute
{
    /// <summary>Creates the attribute.</summary>
    /// <param name="name">The module and the class, such as "shop:Order".</param>
    public PythonClassAttribute(string name)
    {
        Name = NotNull(name, "name");
    }

    /// <summary>Gets the module and the class.</summary>
    public string Name { get; private set; }

    /// <summary>Gets or sets a value indicating whether the class is a named tuple.</summary>
    public bool IsNamedTuple { get; set; }

    internal string Kind
    {
        get { return IsNamedTuple ? "namedtuple" : "dataclass"; }
    }

    internal static PythonClassAttribute Of(Type type)
    {
        return (PythonClassAttribute)GetCustomAttribute(type, typeof(PythonClassAttribute));
    }

    internal Marker Mark(Dictionary<string, object> fields)
    {
        return new Marker(Kind, fields, new Dictionary<string, object> { { "class", Name } });
    }
}

/// <summary>Says that flags have the server's names, as <see cref="PythonClassAttribute"/> does. They then refuse a number with another name.</summary>
[AttributeUsage(AttributeTargets.Enum)]
public sealed class MirrorAttribute : Attribute
{
}

/// <summary>
/// In a private field of a record, this keeps the Python subclass and any further fields that the server has sent, so that they go back with
/// the record and its copies. It does not affect the record's equality.
/// </summary>
public struct Origin : IEquatable<Origin>
{
    internal Marker Marker; // It has only the further fields. Null if the server has sent nothing beyond the record.
    internal List<object> Snapshot; // The record as it arrived. Null unless the marker has attributes.

    /// <inheritdoc/>
    public bool Equals(Origin other)
    {
        return true;
    }

    /// <inheritdoc/>
    public override bool Equals(object obj)
    {
        return obj is Origin;
    }

    /// <inheritdoc/>
    public override int GetHashCode()
    {
        return 0;
    }
}

/// <summary>Gives the exact name that a method, parameter, field, member of an enum or type of handles has in the server.</summary>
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
#if !NET
[Serializable]
#endif
public sealed class Mismatch : Exception
{
    internal Mismatch(Type type, List<string> differences)
        : base("cannot use " + type.Name + " with this server:" + string.Concat(differences.Select(one => Environment.NewLine + "  " + one)))
    {
        Differences = differences.AsReadOnly();
    }

    /// <summary>Gets one line for each difference.</summary>
    public IReadOnlyList<string> Differences { get; private set; }

#if !NET
    private Mismatch(SerializationInfo info, StreamingContext context)
        : base(info, context)
    {
        Differences = (IReadOnlyList<string>)info.GetValue("Differences", typeof(object));
    }

    /// <inheritdoc/>
    public override void GetObjectData(SerializationInfo info, StreamingContext context)
    {
        base.GetObjectData(info, context);
        info.AddValue("Differences", Differences);
    }
#endif
}
