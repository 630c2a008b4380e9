// On .NET Framework these are serializable, because Mono replaces any other exception that leaves a proxy with a SerializationException.

/// <summary>The base class of <see cref="Failed"/>, <see cref="Busy"/> and <see cref="Lost"/>.</summary>
#if !NET
[Serializable]
#endif
public abstract class ZhitException : Exception
{
    internal ZhitException(int code, string reason)
        : base(reason)
    {
        Code = code;
    }

    /// <summary>The code of the server or of zhit. Codes from 2³¹ appear as negative numbers.</summary>
    public int Code;

    /// <summary>Gets a human-readable description of the error.</summary>
    public string Reason
    {
        get { return Message; }
    }

#if !NET
    internal ZhitException(SerializationInfo info, StreamingContext context)
        : base(info, context)
    {
        Code = info.GetInt32("Code");
    }

    /// <inheritdoc/>
    public override void GetObjectData(SerializationInfo info, StreamingContext context)
    {
        base.GetObjectData(info, context);
        info.AddValue("Code", Code);
    }
#endif
}

/// <summary>This request has failed. The Hit goes on. The code 124 means that the timeout has passed.</summary>
#if !NET
[Serializable]
#endif
public class Failed : ZhitException
{
    /// <summary>Creates the exception.</summary>
    /// <param name="code">The code of the server or of zhit.</param>
    /// <param name="reason">The message.</param>
    public Failed(int code, string reason)
        : base(code, reason)
    {
    }

#if !NET
    /// <summary>Restores a serialized exception.</summary>
    /// <param name="info">Its data.</param>
    /// <param name="context">Where the data comes from.</param>
    protected Failed(SerializationInfo info, StreamingContext context)
        : base(info, context)
    {
    }
#endif
}

/// <summary>No slot was free in time (code 5), or the listener found no broker (4). Nothing ran, so you may try again on a new Hit.</summary>
#if !NET
[Serializable]
#endif
public class Busy : ZhitException
{
    /// <summary>Creates the exception.</summary>
    /// <param name="code">The code of zhit.</param>
    /// <param name="reason">The message.</param>
    public Busy(int code, string reason)
        : base(code, reason)
    {
    }

#if !NET
    /// <summary>Restores a serialized exception.</summary>
    /// <param name="info">Its data.</param>
    /// <param name="context">Where the data comes from.</param>
    protected Busy(SerializationInfo info, StreamingContext context)
        : base(info, context)
    {
    }
#endif
}

/// <summary>The Hit has ended. Its requests are numbered from 1. You may send those after <see cref="MayHaveRun"/> again on a new Hit.</summary>
#if !NET
[Serializable]
#endif
public class Lost : ZhitException
{
    /// <summary>Creates the exception.</summary>
    /// <param name="code">The code of zhit.</param>
    /// <param name="reason">The message.</param>
    /// <param name="answered">The last request with a reply.</param>
    /// <param name="mayHaveRun">The last request that may have run.</param>
    public Lost(int code, string reason, long answered, long mayHaveRun)
        : base(code, reason)
    {
        Answered = answered;
        MayHaveRun = mayHaveRun;
    }

    /// <summary>The number of the last request that has a reply.</summary>
    public long Answered;

    /// <summary>The number of the last request that ran, or may have run.</summary>
    public long MayHaveRun;

#if !NET
    /// <summary>Restores a serialized exception.</summary>
    /// <param name="info">Its data.</param>
    /// <param name="context">Where the data comes from.</param>
    protected Lost(SerializationInfo info, StreamingContext context)
        : base(info, context)
    {
        Answered = info.GetInt64("Answered");
        MayHaveRun = info.GetInt64("MayHaveRun");
    }

    /// <inheritdoc/>
    public override void GetObjectData(SerializationInfo info, StreamingContext context)
    {
        base.GetObjectData(info, context);
        info.AddValue("Answered", Answered);
        info.AddValue("MayHaveRun", MayHaveRun);
    }
#endif
}

/// <summary>A method has failed with an error that has a name. The Hit goes on. The code is 70.</summary>
#if !NET
[Serializable]
#endif
public sealed class Raised : Failed
{
    /// <summary>Creates the exception, as a fake in a unit test would.</summary>
    /// <param name="name">The name of the error, such as "KeyError".</param>
    /// <param name="text">The server's message.</param>
    public Raised(string name, string text)
        : this(new[] { NotNull(name, "name") }, text, "")
    {
    }

    /// <summary>Creates the exception with base classes and a traceback.</summary>
    /// <param name="names">The name of the error and the names of its base classes, nearest first.</param>
    /// <param name="text">The server's message.</param>
    /// <param name="traceback">Python's traceback, which may be empty.</param>
    public Raised(string[] names, string text, string traceback)
        : base(MethodFailed, MessageFor(NotNull(names, "names"), NotNull(text, "text")))
    {
        Names = Array.AsReadOnly((string[])names.Clone());
        Text = text;
        Traceback = NotNull(traceback, "traceback");
    }

    /// <summary>Gets the name of the error without its module, such as "KeyError".</summary>
    public string Name
    {
        get { return Names[0]; }
    }

    /// <summary>Gets this name and the names of its base classes, nearest first.</summary>
    public IReadOnlyList<string> Names { get; private set; }

    /// <summary>Gets the server's message. <see cref="Exception.Message"/> has the name and this text.</summary>
    public string Text { get; private set; }

    /// <summary>Gets Python's traceback. It is empty for a C server.</summary>
    public string Traceback { get; private set; }

    /// <summary>Describes the error for a log.</summary>
    /// <returns>The message, the caller's stack, and the server's traceback.</returns>
    public override string ToString()
    {
        return Traceback.Length == 0 ? base.ToString() : base.ToString() + Environment.NewLine + "In the server: " + Traceback;
    }

    private static string MessageFor(string[] names, string text)
    {
        if (names.Length == 0)
        {
            throw new ArgumentException("cannot create the error: it has no name; pass at least one", "names");
        }

        return text.Length == 0 ? names[0] : names[0] + ": " + text + AdviceFor(text);
    }

    // Servers report their limit of handles as a plain ValueError, and do not know the caller's language.
    private static string AdviceFor(string text)
    {
        var isAtLimit = text.Contains("for a page (HANDLES)") || text.Contains(" handles; release some");
        return isAtLimit ? ". Call Dispose on each handle after its use, or declare it with `using`; its interface must extend IDisposable" : "";
    }

#if !NET
    private Raised(SerializationInfo info, StreamingContext context)
        : base(info, context)
    {
        Names = (IReadOnlyList<string>)info.GetValue("Names", typeof(object));
        Text = info.GetString("Text");
        Traceback = info.GetString("Traceback");
    }

    /// <inheritdoc/>
    public override void GetObjectData(SerializationInfo info, StreamingContext context)
    {
        base.GetObjectData(info, context);
        info.AddValue("Names", Names);
        info.AddValue("Text", Text);
        info.AddValue("Traceback", Traceback);
    }
#endif
}
