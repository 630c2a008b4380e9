// What a placeholder needs of QueuedCalls, which is private.
internal interface IQueuedCalls
{
    bool IsSealed { get; }

    // Both return the index of the call.
    int Add(int target, string method, object[] arguments);

    int Add(int target, LambdaExpression call, bool hasFlags);

    string NameOf(int index);

    T ResultOf<T>(int index);
}

// The calls of one block, which travel together in the request `all`, and their outcomes. The first one is `open`.
private sealed class QueuedCalls : IQueuedCalls
{
    private readonly Zhit _hit;
    private readonly List<Entry> _entries = new List<Entry>(); // Also the lock: a block may queue calls from several threads.
    private volatile bool _isSealed;
    private Exception _failure; // What Later has thrown.

    public QueuedCalls(Zhit hit)
    {
        _hit = hit;
    }

    public CancellationToken Token { get; private set; }

    // Applies to the calls without a reply.
    public bool MayHaveRun { get; set; }

    public bool IsSealed
    {
        get { return _isSealed; }
    }

    public bool WantsCatalog
    {
        get { return _entries.Exists(entry => entry.Typed != null || entry.Request.WantsCatalog); }
    }

    // Returns whether the server must be asked for its signatures. `known` may be null.
    public bool NeedsNewer(Catalog known)
    {
        return _entries.Exists(entry => entry.Typed == null ? known == null && entry.Request.HasEnumGaps
            : known == null || !entry.Typed.BindIn(known, entry.Target == 0).IsCallable);
    }

    // Returns the server's placeholder.
    public Placeholder Open(object[] arguments)
    {
        var request = new RequestWriter(_hit, "do", "open", null) { Calls = this };
        request.AddArguments(arguments);
        request.FillGaps(Catalog.None, false); // Only a Python class takes arguments here.
        Token = request.Token;
        RefuseStreams(request);
        return new Placeholder(this, Append(new Entry { Request = request }));
    }

    public int Add(int target, string method, object[] arguments)
    {
        var request = new RequestWriter(_hit, "method", method, null) { Calls = this };
        Complete(request, target, arguments);
        return Append(new Entry { Request = request });
    }

    public int Add(int target, LambdaExpression call, bool hasFlags)
    {
        var typed = new TypedCall(this, call);
        var request = new RequestWriter(_hit, "method", typed.Operation.Name.Usual, null) { Calls = this, AcceptsMembers = hasFlags };
        return Append(new Entry { Request = request, Target = target, Typed = typed, Drafts = request.Draft(typed.Arguments) });
    }

    public string NameOf(int index)
    {
        lock (_entries)
        {
            return _entries[index].Name;
        }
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
            if (entry.Typed != null)
            {
                Bind(entry, catalog);
            }

            entry.Request.FillGaps(catalog, false);
            all.AddMessage(entry.Request);
            entry.Request = null; // A placeholder must not keep the arguments in memory.
            entry.Typed = null;
            entry.Drafts = null;
        }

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
                var cause = _failure == null ? "its block has not run yet; pass the placeholder itself, read it after the block, or use With"
                    : (entry.HasFailed ? "it failed: " : MayHaveRun ? "it may have run: " : "it did not run: ") + _failure.Message;
                var message = "cannot get the result of " + entry.Name + ": " + cause;
                throw _failure == null ? TypedCall.TooEarly(message) : new InvalidOperationException(message, _failure);
            }

            var reply = entry.Reply;
            entry.Value = entry.Value ?? new Lazy<object>(() => reply.Decode("value")); // Decoding consumes the buffers.
            return Conversion.To<T>(entry.Value.Value, "the result of ", entry.Name);
        }
    }

    private static void Complete(RequestWriter request, int target, object[] arguments)
    {
        if (target > 0)
        {
            request.AddOf(target);
        }

        request.AddArguments(arguments);
        if (request.Token.CanBeCanceled)
        {
            throw new ArgumentException("cannot call " + request.Name + " later with a CancellationToken: the calls travel together; pass it to Later");
        }

        RefuseStreams(request);
    }

    private static void RefuseStreams(RequestWriter request)
    {
        if (request.Source != null || request.Into != null || request.Progress != null)
        {
            throw new ArgumentException("cannot call " + request.Name + " later with a Stream, Into or IProgress: pass a byte[], or use Call");
        }
    }

    private void Bind(Entry entry, Catalog catalog)
    {
        if (catalog == Catalog.None) // Without signatures, an omitted argument would arrive as None.
        {
            throw new InvalidOperationException(
                "cannot call " + entry.Typed.Operation.Title + " later: the server lists no methods before it is opened; call it by name, or use With");
        }

        var binding = entry.Typed.BindIn(catalog, entry.Target == 0);
        entry.Request.Bind(binding);
        Complete(entry.Request, entry.Target, binding.Arrange(entry.Drafts));
        entry.Request.AddNames(binding.Operation.Checks.OnCall(_hit, binding));
    }

    private int Append(Entry entry)
    {
        entry.Name = entry.Request.Name;
        lock (_entries)
        {
            if (_isSealed)
            {
                throw new InvalidOperationException("cannot call " + entry.Name + ": its block has already returned; make all calls within the block");
            }

            _entries.Add(entry);
            return _entries.Count - 1;
        }
    }

    private sealed class Entry
    {
        public string Name;
        public RequestWriter Request;
        public TypedCall Typed; // Null for a call by name, whose request is already complete. Only a typed call uses the next two fields.
        public int Target;
        public object[] Drafts;
        public ReplyReader Reply; // Null unless the call has returned.
        public bool HasFailed;
        public Lazy<object> Value;
    }
}
