// Reads the reply to a call as it arrives: any pieces, then the line, and then its buffers.
private sealed class ReplyReader : Incoming
{
    private readonly Zhit _hit;
    private readonly bool _isTyped;
    private List<byte[]> _lineParts; // The start of a line that is incomplete.
    private int _lineBytes;
    private long _pieceBytes; // The rest of the current piece.
    private Dictionary<string, object> _line;
    private Array[] _buffers = Array.Empty<Array>();
    private int _fullBuffers;
    private int _filledBytes; // In the first buffer that is not full.
    private InvalidDataException _error; // The rest of an invalid reply is skipped, so that the Hit can go on.
    private ValueReader _values;

    public ReplyReader(Zhit hit, Into into, bool isTyped)
    {
        _hit = hit;
        _isTyped = isTyped;
        Sink = into == null ? null : into.Destination;
    }

    // Set it to read each piece as a reply, which is how `all` answers its calls.
    public List<ReplyReader> Pieces { get; set; }

    public override async Task AddAsync(byte[] bytes, int offset, int count, Transfer transfer)
    {
        for (int taken; count > 0 && _error == null; offset += taken, count -= taken)
        {
            if (_pieceBytes == 0)
            {
                taken = AddToMessage(bytes, offset, count);
                continue;
            }

            taken = (int)Math.Min(_pieceBytes, count);
            _pieceBytes -= taken;
            var added = Pieces == null ? transfer.WriteAsync(Sink, bytes, offset, taken) : Pieces[Pieces.Count - 1].AddAsync(bytes, offset, taken, transfer);
            await added.ConfigureAwait(false);
        }
    }

    public override void Advance(int count)
    {
        _filledBytes += count;
        while (_fullBuffers < _buffers.Length && _filledBytes == Buffer.ByteLength(_buffers[_fullBuffers]))
        {
            _fullBuffers++;
            _filledBytes = 0;
        }

        var next = _fullBuffers < _buffers.Length ? _buffers[_fullBuffers] : null;
        Room = next != null && Block.Suits(next, Buffer.ByteLength(next))
            ? new Block(next, _filledBytes, Buffer.ByteLength(next) - _filledBytes) : default(Block);
    }

    // Throws if the reply is invalid, or has an error.
    public void Finish()
    {
        var raised = FinishWithError();
        if (raised != null)
        {
            throw raised;
        }
    }

    // Like Finish, but returns the reply's error, or null.
    public Raised FinishWithError()
    {
        if (_error != null)
        {
            throw _error;
        }

        if (_line == null || _fullBuffers < _buffers.Length)
        {
            throw InvalidReply("it ends too early");
        }

        _values = new ValueReader(_hit, _buffers, _isTyped);
        object error;
        if (!_line.TryGetValue("error", out error))
        {
            return null;
        }

        var raised = _values.ReadError(error);
        _hit.DoubtCatalog(raised);
        return raised;
    }

    // Returns the JSON of a key with its markers, or null.
    public object Json(string key)
    {
        return Member(_line, key);
    }

    public bool HasValue
    {
        get { return _line != null && _line.ContainsKey("value"); }
    }

    public bool IsSet(string key)
    {
        return _line != null && true.Equals(Member(_line, key));
    }

    public object Decode(string key)
    {
        try
        {
            object json;
            if (!_line.TryGetValue(key, out json))
            {
                throw InvalidReply("it has no key " + key);
            }

            return _values.Read(json, 0);
        }
        catch (InvalidDataException)
        {
            ReleaseHandles();
            throw;
        }
    }

    public void ReleaseHandles()
    {
        _values.ReleaseHandles();
    }

    // Returns how many bytes it has taken.
    private int AddToMessage(byte[] bytes, int offset, int count)
    {
        try
        {
            return _line == null ? AddToLine(bytes, offset, count) : AddToBuffer(bytes, offset, count);
        }
        catch (InvalidDataException error)
        {
            _error = error;
            return count;
        }
    }

    private int AddToLine(byte[] bytes, int offset, int count)
    {
        var feed = Array.IndexOf(bytes, (byte)'\n', offset, count);
        var length = feed < 0 ? count : feed - offset;
        if (feed >= 0 && _lineParts == null)
        {
            Begin(JsonReader.ReadLine(bytes, offset, length));
            return length + 1;
        }

        _lineBytes += length;
        if (_lineBytes > MaxLineBytes)
        {
            throw InvalidReply("its line has more than " + MaxLineBytes + " bytes (MaxLineBytes)");
        }

        _lineParts = _lineParts ?? new List<byte[]>();
        _lineParts.Add(Slice(bytes, offset, length));
        if (feed < 0)
        {
            return count;
        }

        Begin(JsonReader.ReadLine(Join(_lineParts, _lineBytes), 0, _lineBytes));
        _lineParts = null;
        _lineBytes = 0;
        return length + 1;
    }

    // Prepares for the bytes that follow a line.
    private void Begin(Dictionary<string, object> line)
    {
        object json;
        if ((Sink != null || Pieces != null) && line.TryGetValue("piece", out json))
        {
            _pieceBytes = Size(json);
            if (Pieces != null)
            {
                Pieces.Add(new ReplyReader(_hit, null, _isTyped));
            }

            return;
        }

        _line = line;
        if (!line.TryGetValue("buffers", out json))
        {
            return;
        }

        var sizes = Expect<List<object>>(json, "the list of buffers").ConvertAll(Size);
        if (sizes.Count > MaxBuffers || sizes.Sum(size => (decimal)size) > MaxBufferBytes)
        {
            throw InvalidReply("it exceeds " + MaxBuffers + " buffers (MaxBuffers) or " + MaxBufferBytes + " bytes (MaxBufferBytes); use Into");
        }

        _buffers = new Array[sizes.Count];
        ReserveNumbers(Member(line, "value"), sizes);
        for (var i = 0; i < _buffers.Length; i++)
        {
            _buffers[i] = _buffers[i] ?? Uncleared<byte>((int)sizes[i]);
        }

        Advance(0);
    }

    // Allocates typed arrays for ndarray markers, so that numbers are received in place. ValueReader rejects invalid markers later.
    private void ReserveNumbers(object json, List<long> sizes)
    {
        var members = json as Dictionary<string, object>;
        if (members != null && Member(members, "$") as string == "ndarray")
        {
            var index = Member(members, "v") as long? ?? -1;
            if (index >= 0 && index < sizes.Count && _buffers[index] == null)
            {
                _buffers[index] = Dtype.Reserve(members, sizes[(int)index], _isTyped);
            }
        }
        else if (members != null || json is List<object>)
        {
            foreach (var part in members != null ? members.Values : (IEnumerable<object>)json)
            {
                ReserveNumbers(part, sizes);
            }
        }
    }

    private static long Size(object size)
    {
        if (!(size is long) || (long)size < 0)
        {
            throw InvalidReply("the size of a piece or buffer is invalid");
        }

        return (long)size;
    }

    private int AddToBuffer(byte[] bytes, int offset, int count)
    {
        if (_fullBuffers == _buffers.Length)
        {
            throw InvalidReply("it has more bytes than its line announces");
        }

        var taken = Math.Min(count, Buffer.ByteLength(_buffers[_fullBuffers]) - _filledBytes);
        Buffer.BlockCopy(bytes, offset, _buffers[_fullBuffers], _filledBytes, taken);
        Advance(taken);
        return taken;
    }
}
