// Cuts a request into frames: its first bytes, then its buffers, and then its stream. Each frame is valid until the next one.
private sealed class Outgoing
{
    private readonly ArraySegment<byte> _first;
    private readonly List<Array> _buffers;
    private readonly Stream _source;
    private readonly long _arrayBytes;
    private readonly byte[] _frame;
    private readonly List<byte[]> _kept; // The frames of a stream, for the next listener.
    private long _keptBytes;
    private int _keptPosition;
    private long _sentArrayBytes;
    private int _part; // 0 for the first bytes, and from 1 for the buffers.
    private int _position; // In this part.
    private volatile bool _isCutByCancel;

    public Outgoing(ArraySegment<byte> first, List<Array> buffers, Stream source, bool isCutByCancel)
    {
        _first = first;
        _buffers = buffers;
        _source = source;
        _isCutByCancel = isCutByCancel;
        _arrayBytes = first.Count + (buffers == null ? 0 : buffers.Sum(buffer => (long)Buffer.ByteLength(buffer)));
        _frame = new byte[HeadBytes + (IsShort ? _arrayBytes : PieceBytes)];
        _kept = source == null ? null : new List<byte[]>();
    }

    public bool KeepsPieces { get; set; }

    public bool IsShort
    {
        get { return _source == null && _arrayBytes <= PieceBytes; }
    }

    public bool IsAtStream
    {
        get { return _source != null && _sentArrayBytes == _arrayBytes; }
    }

    // True for the stream of a call, until it has been read to its end.
    public bool IsCutByCancel
    {
        get { return _isCutByCancel; }
    }

    // Returns false if the request cannot be sent again.
    public bool Rewind()
    {
        _sentArrayBytes = _keptPosition = _part = _position = 0;
        return KeepsPieces;
    }

    public ArraySegment<byte> NextFrameOfArrays()
    {
        var count = (int)Math.Min(_arrayBytes - _sentArrayBytes, PieceBytes);
        for (var filled = 0; filled < count;)
        {
            filled += CopyFromPart(HeadBytes + filled, count - filled);
        }

        _sentArrayBytes += count;
        return Seal(_source == null && _sentArrayBytes == _arrayBytes ? 'E' : 'D', count);
    }

    public async Task<ArraySegment<byte>> NextFrameOfStreamAsync(bool isAsync, CancellationToken token)
    {
        if (_keptPosition < _kept.Count)
        {
            return new ArraySegment<byte>(_kept[_keptPosition++]);
        }

        var count = isAsync
            ? await _source.ReadAsync(_frame, HeadBytes, PieceBytes, token).ConfigureAwait(false)
            : _source.Read(_frame, HeadBytes, PieceBytes);
        if (_isCutByCancel)
        {
            token.ThrowIfCancellationRequested(); // The stream may have ended only because the page is cancelled.
            _isCutByCancel = count > 0;
        }

        var frame = Seal(count == 0 ? 'E' : 'D', count);
        _keptBytes += count;
        KeepsPieces &= _keptBytes <= MaxReplayBytes;
        if (KeepsPieces)
        {
            _kept.Add(Slice(_frame, 0, frame.Count));
            _keptPosition++;
        }
        else
        {
            _kept.Clear();
        }

        return frame;
    }

    // Returns how many bytes it has copied into the frame.
    private int CopyFromPart(int offset, int room)
    {
        var part = _part == 0 ? _first.Array : _buffers[_part - 1];
        var left = (_part == 0 ? _first.Count : Buffer.ByteLength(part)) - _position;
        var count = Math.Min(left, room);
        Buffer.BlockCopy(part, _position, _frame, offset, count);
        _position = count == left ? 0 : _position + count;
        _part += count == left ? 1 : 0;
        return count;
    }

    private ArraySegment<byte> Seal(char type, int length)
    {
        WriteHead(_frame, type, length);
        return new ArraySegment<byte>(_frame, 0, HeadBytes + length);
    }
}
