// One request, the receiver of its reply, and the caller's options.
private sealed class Transfer
{
    public readonly Outgoing Request;
    public readonly Incoming Reply;
    public readonly IProgress<Progress> Progress;
    public readonly CancellationToken Token;
    public readonly bool IsAsync;

    private volatile bool _isAbandoned;

    public Transfer(Outgoing request, Incoming reply, IProgress<Progress> progress, bool isAsync, CancellationToken token)
    {
        Request = request;
        Reply = reply;
        Progress = progress;
        IsAsync = isAsync;
        Token = token;
    }

    public Transfer(byte[] request, IProgress<Progress> progress, bool isAsync, CancellationToken token)
        : this(new Outgoing(new ArraySegment<byte>(request), null, null, false), new ArrayReply(), progress, isAsync, token)
    {
    }

    public Transfer(Stream request, Stream reply, IProgress<Progress> progress, bool isAsync, CancellationToken token)
        : this(new Outgoing(default(ArraySegment<byte>), null, request, false), new StreamReply(reply), progress, isAsync, token)
    {
    }

    public bool HasBegun { get; set; }

    // Whether the sender has taken the Hit's turn already, and releases it itself.
    public bool HasTurn { get; set; }

    // Whether the client sends this on its own. The numbers in Lost then omit it.
    public bool IsHidden { get; set; }

    // Whether the Hit ends with this request, and nothing can cancel it.
    public bool IsLast { get; set; }

    // The latest task that reads the request's stream, or null.
    public Task Sender { get; set; }

    // The call is ending, so no further read or write of the caller's streams may start.
    public void Abandon()
    {
        _isAbandoned = true;
        Request.StopReading();
    }

    public void ThrowIfAbandoned()
    {
        if (_isAbandoned)
        {
            throw new OperationCanceledException();
        }
    }

    public Task WriteAsync(Stream sink, byte[] bytes, int offset, int count)
    {
        ThrowIfAbandoned();
        if (IsAsync)
        {
            return sink.WriteAsync(bytes, offset, count, Token);
        }

        sink.Write(bytes, offset, count);
        return Task.CompletedTask;
    }
}
