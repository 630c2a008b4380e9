// What a placeholder needs of QueuedCalls, which is private.
internal interface IQueuedCalls
{
    Placeholder Add(int target, string method, object[] arguments);

    T ResultOf<T>(int index);
}

// The calls of one block, which travel together in the request `all`, and their outcomes. The first one is `open`.
private sealed class QueuedCalls : IQueuedCalls
{
    private readonly Zhit _hit;
    private readonly List<Entry> _entries = new List<Entry>(); // Also the lock: a block may queue calls from several threads.
    private bool _isSealed;
    private Exception _failure; // What Later has thrown.

    public QueuedCalls(Zhit hit)
    {
        _hit = hit;
    }

    public CancellationToken Token { get; private set; }

    // Applies to the calls without a reply.
    public bool MayHaveRun { get; set; }

    public bool WantsCatalog
    {
        get { return _entries.Exists(entry => entry.Request.WantsCatalog); }
    }

    public bool HasEnums
    {
        get { return _entries.Exists(entry => entry.Request.HasEnumGaps); }
    }

    // Returns the server's placeholder.
    public Placeholder Open(object[] arguments)
    {
        var request = new RequestWriter(_hit, "do", "open", null) { Calls = this };
        request.AddArguments(arguments);
        request.FillGaps(Catalog.None, false); // Only a Python class takes arguments here.
        Token = request.Token;
        return Append(request);
    }

    public Placeholder Add(int target, string method, object[] arguments)
    {
        var request = new RequestWriter(_hit, "method", method, null) { Calls = this };
        if (target > 0)
        {
            request.AddOf(target);
        }

        request.AddArguments(arguments);
        if (request.Token.CanBeCanceled)
        {
            throw new ArgumentException("cannot call " + method + " later with a CancellationToken: the calls travel together; pass it to Later");
        }

        return Append(request);
    }

    public void Seal()
    {
        lock (_entries)
        {
            _isSealed = true;
        }
    }

    public RequestWriter ToRequest(Catalog catalog)
    {
        var all = new RequestWriter(_hit, "do", "all", null);
        foreach (var entry in _entries)
        {
            entry.Request.FillGaps(catalog, false);
            all.AddMessage(entry.Request);
        }

        _entries.ForEach(entry => entry.Request = null); // A placeholder must not keep the arguments in memory.
        return all;
    }

    // Throws the first error.
    public void OnReply(ReplyReader reply)
    {
        var closeError = reply.FinishWithError();
        var pieces = reply.Pieces;
        if (closeError != null && reply.Json("ran") == null && pieces.Count == 0)
        {
            // Servers with an older library still run (docs/compatibility.md), but they refuse `all`.
            MayHaveRun = false;
            var text = "cannot run later: the server does not know the request `all`; upgrade its library to zhit 0.18.0 or newer: ";
            throw new Raised(closeError.Names.ToArray(), text + closeError.Text, closeError.Traceback);
        }

        var errors = pieces.ConvertAll(piece => piece.FinishWithError());
        var failed = errors.FindIndex(error => error != null);
        var isComplete = failed < 0 ? pieces.Count == _entries.Count || closeError != null : failed == pieces.Count - 1;
        if (!isComplete || pieces.Count > _entries.Count || Expect<long>(reply.Json("ran"), "the number of calls that ran") != pieces.Count)
        {
            throw InvalidReply("its results do not match the " + _entries.Count + " calls");
        }

        lock (_entries)
        {
            MayHaveRun = false;
            for (var i = 0; i < pieces.Count; i++)
            {
                _entries[i].HasFailed = i == failed;
                _entries[i].Reply = i == failed ? null : pieces[i];
            }
        }

        if (failed >= 0 && closeError != null)
        {
            errors[failed].Data["Zhit.CloseError"] = closeError;
        }

        if (failed >= 0 || closeError != null)
        {
            throw failed >= 0 ? errors[failed] : closeError;
        }
    }

    public void OnFailure(Exception error)
    {
        lock (_entries)
        {
            _isSealed = true;
            _failure = error;
        }
    }

    public T ResultOf<T>(int index)
    {
        lock (_entries)
        {
            var entry = _entries[index];
            if (entry.Reply == null)
            {
                var cause = _failure == null ? "its block has not run yet; return the placeholder from the block, and read it afterwards"
                    : (entry.HasFailed ? "it failed: " : MayHaveRun ? "it may have run: " : "it did not run: ") + _failure.Message;
                throw new InvalidOperationException("cannot get the result of " + entry.Name + ": " + cause, _failure);
            }

            var reply = entry.Reply;
            entry.Value = entry.Value ?? new Lazy<object>(() => reply.Decode("value")); // Decoding consumes the buffers.
            return Conversion.To<T>(entry.Value.Value, "the result of ", entry.Name);
        }
    }

    private Placeholder Append(RequestWriter request)
    {
        if (request.Source != null || request.Into != null || request.Progress != null)
        {
            throw new ArgumentException("cannot call " + request.Name + " later with a Stream, Into or IProgress: pass a byte[], or use Call");
        }

        lock (_entries)
        {
            if (_isSealed)
            {
                throw new InvalidOperationException("cannot call " + request.Name + ": its block has already returned; make all calls within the block");
            }

            _entries.Add(new Entry { Name = request.Name, Request = request });
            return new Placeholder(this, _entries.Count - 1);
        }
    }

    private sealed class Entry
    {
        public string Name;
        public RequestWriter Request;
        public ReplyReader Reply; // Null unless the call has returned.
        public bool HasFailed;
        public Lazy<object> Value;
    }
}
