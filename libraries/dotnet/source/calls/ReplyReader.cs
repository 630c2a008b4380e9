// Reads the reply to a call as it arrives: any pieces, then the line, and then its buffers.
private sealed class ReplyReader : Incoming
{
    private readonly Zhit _hit;
    private List<byte[]> _lineParts; // The start of a line that is incomplete.
    private int _lineBytes;
    private long _pieceBytes; // The rest of the current piece.
    private Dictionary<string, object> _line;
    private byte[][] _buffers = Array.Empty<byte[]>();
    private int _fullBuffers;
    private int _filledBytes; // In the first buffer that is not full.
    private InvalidDataException _error; // The rest of an invalid reply is skipped, so that the Hit can go on.
    private ValueReader _values;

    public ReplyReader(Zhit hit, Into into)
    {
        _hit = hit;
        Sink = into == null ? null : into.Stream;
    }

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
            await transfer.WriteAsync(Sink, bytes, offset, taken).ConfigureAwait(false);
        }
    }

    // Throws if the reply is invalid, or has an error.
    public void Finish()
    {
        if (_error != null)
        {
            throw _error;
        }

        if (_line == null || _fullBuffers < _buffers.Length)
        {
            throw InvalidReply("it ends too early");
        }

        _values = new ValueReader(_hit, _buffers);
        object error;
        if (_line.TryGetValue("error", out error))
        {
            var raised = _values.ReadError(error);
            _hit.DoubtCatalog(raised);
            throw raised;
        }
    }

    public bool Has(string key)
    {
        return _line.ContainsKey(key);
    }

    public bool IsSet(string key)
    {
        return true.Equals(Member(_line, key));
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
        if (Sink != null && line.TryGetValue("piece", out json))
        {
            _pieceBytes = Size(json);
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

        _buffers = sizes.Select(size => new byte[size]).ToArray();
        SkipFullBuffers();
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

        var taken = Math.Min(count, _buffers[_fullBuffers].Length - _filledBytes);
        Buffer.BlockCopy(bytes, offset, _buffers[_fullBuffers], _filledBytes, taken);
        _filledBytes += taken;
        SkipFullBuffers();
        return taken;
    }

    private void SkipFullBuffers()
    {
        while (_fullBuffers < _buffers.Length && _filledBytes == _buffers[_fullBuffers].Length)
        {
            _fullBuffers++;
            _filledBytes = 0;
        }
    }
}
