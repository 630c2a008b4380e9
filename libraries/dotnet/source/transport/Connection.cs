// A socket with a buffer for reading. One thread can read while another one writes.
private sealed class Connection : IDisposable
{
    private const int FirstBufferBytes = 1024;

    private static readonly Task<bool> Yes = Task.FromResult(true);

    private readonly Socket _socket;
    private readonly Stream _stream;
    private int _start;

    public Connection(Socket socket, Stream stream)
    {
        _socket = socket;
        _stream = stream;
        Buffer = new byte[FirstBufferBytes];
    }

    public byte[] Buffer { get; private set; }

    // The number of unread bytes in the buffer.
    public int Count { get; private set; }

    // Returns the position of the next bytes in the buffer, and counts them as read.
    public int Take(int count)
    {
        _start += count;
        Count -= count;
        return _start - count;
    }

    // Grows the buffer for a long frame.
    public void Expect(int count)
    {
        if (count > Buffer.Length && Buffer.Length < PieceBytes)
        {
            MoveTo(new byte[PieceBytes]);
        }
    }

    // Reads until the buffer has this many bytes. Returns false if the connection ends before.
    public Task<bool> FillAsync(int count, bool isAsync)
    {
        return Count >= count ? Yes : ReadAsync(count, isAsync);
    }

    // If this fails, the socket holds the reason.
    public async Task<bool> TryWriteAsync(ArraySegment<byte> bytes, bool isAsync)
    {
        try
        {
            if (isAsync)
            {
                await _stream.WriteAsync(bytes.Array, bytes.Offset, bytes.Count).ConfigureAwait(false);
            }
            else
            {
                _stream.Write(bytes.Array, bytes.Offset, bytes.Count);
            }

            return true;
        }
        catch (Exception error)
        {
            if (!IsConnectionError(error))
            {
                throw;
            }

            return false;
        }
    }

    // Writes the last bytes, so that closing the connection cannot lose them.
    public async Task SendLastAsync(ArraySegment<byte> bytes, bool isAsync)
    {
        await TryWriteAsync(bytes, isAsync).ConfigureAwait(false);
        if (!(_stream is SslStream))
        {
            return;
        }

        // Closing with unread session tickets would reset the connection. So wait until the listener closes it.
        ShutDown(SocketShutdown.Send);
        using (new Alarm(Dispose).Start(ConnectMilliseconds))
        {
            await FillAsync(MaxControlBytes, isAsync).ConfigureAwait(false);
        }
    }

    // Returns whether the other side has closed the connection, and has left nothing to read.
    public bool HasEnded()
    {
        try
        {
            return _socket.Poll(0, SelectMode.SelectRead) && _socket.Available == 0;
        }
        catch (SocketException)
        {
            return true;
        }
        catch (ObjectDisposedException)
        {
            return true;
        }
    }

    public void Dispose()
    {
        ShutDown(SocketShutdown.Both);
        _socket.Dispose();
        _stream.Dispose();
    }

    private void ShutDown(SocketShutdown sides)
    {
        try
        {
            _socket.Shutdown(sides);
        }
        catch (SocketException)
        {
            // The other side has reset the connection.
        }
        catch (ObjectDisposedException)
        {
            // Another thread has closed it.
        }
    }

    private async Task<bool> ReadAsync(int count, bool isAsync)
    {
        Expect(count);
        MoveTo(Buffer);
        try
        {
            for (var got = 1; got > 0 && Count < count; Count += got)
            {
                got = isAsync
                    ? await _stream.ReadAsync(Buffer, Count, Buffer.Length - Count).ConfigureAwait(false)
                    : _stream.Read(Buffer, Count, Buffer.Length - Count);
            }
        }
        catch (Exception error)
        {
            if (!IsConnectionError(error))
            {
                throw;
            }
        }

        return Count >= count;
    }

    private void MoveTo(byte[] buffer)
    {
        System.Buffer.BlockCopy(Buffer, _start, buffer, 0, Count);
        Buffer = buffer;
        _start = 0;
    }
}
