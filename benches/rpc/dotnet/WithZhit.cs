// The client of zhit in .NET. Its argument is the address, and measure.py describes the commands. It awaits each call, as a web server does.
using System;
using System.Diagnostics;
using System.IO;
using System.Linq;
using System.Text.Json.Nodes;
using System.Threading;
using System.Threading.Tasks;

var credentials = args[0].StartsWith("tls://") ? Zhit.Credentials.FromFiles("client.pfx", "ca.pem", "benchmark") : null; // See tls.py.
Console.WriteLine("null");
while (Console.ReadLine() is string line)
{
    var words = JsonNode.Parse(line);
    Console.WriteLine(new Turn(args[0], credentials, (int)words[1], (double)words[2], (bool)words[3]).Measure((string)words[0]).Result);
}

public record Article(int Number, string Title, double Price, bool Available);

public interface IShop
{
    Task<ICart> Cart();
}

public interface ICart
{
    Task<double> Put(string title, int amount, double price);
    Task<Article[]> Catalog();
    Task<double[]> Halve(double[] values);
    Task<byte[]> Echo(byte[] body);
    Task<long> Upload(Stream source);
    Task Download(long size, Zhit.Into target);
}

record Turn(string Address, Zhit.Credentials Credentials, int Size, double Seconds, bool ChecksAll)
{
    const int Calls = 5;

    public async Task<double> Measure(string load)
    {
        if (load == "pages") return await Time(Page, Size);
        if (load == "together") return await Time(Together, Size);
        await using var hit = new Zhit(Address, credentials: Credentials);
        return await Time(Operation(load, await hit.As<IShop>().Cart()), 1);
    }

    async Task<bool> Page()
    {
        await using var hit = new Zhit(Address, credentials: Credentials);
        var cart = await hit.As<IShop>().Cart();
        double sum = 0;
        for (int call = 0; call < Calls; call++) sum = await cart.Put("tea", 4, 0.25);
        return sum == Calls;
    }

    async Task<bool> Together()
    {
        var total = await new Zhit(Address, credentials: Credentials).LaterAsync(shop =>
        {
            Zhit.Placeholder cart = shop.Call("cart"), sum = null;
            for (int call = 0; call < Calls; call++) sum = cart.Call("put", "tea", 4, 0.25);
            return sum;
        });
        return total.Get<double>() == Calls;
    }

    // The operation returns whether its result is right.
    Func<Task<bool>> Operation(string load, ICart cart)
    {
        long count = 0;
        switch (load)
        {
            case "call":
                return async () => await cart.Put("tea", 4, 0.25) == ++count;
            case "records":
                var articles = Enumerable.Range(0, Size).Select(n => new Article(n, $"article {n}", n / 7.0, n % 3 == 0)).ToArray();
                return async () => Matches(await cart.Catalog(), articles);
            case "doubles":
                var values = Enumerable.Range(0, Size).Select(n => n / 7.0).ToArray();
                var halves = Array.ConvertAll(values, value => value / 2);
                return async () => Matches(await cart.Halve(values), halves);
            case "echo":
                var body = new byte[Size];
                new Pattern(Size).ReadExactly(body);
                return async () => Matches(await cart.Echo(body), body);
            case "upload":
                return async () => await cart.Upload(new Pattern(Size)) == ++count * Size;
            case "download":
                return async () =>
                {
                    var target = new Pattern(Size);
                    await cart.Download(Size, new Zhit.Into(target));
                    return target.Position == Size;
                };
            default:
                throw new ArgumentException($"cannot find the load {load}");
        }
    }

    bool Matches<T>(T[] result, T[] expected) => ChecksAll ? result.SequenceEqual(expected) : result.Length == expected.Length;

    async Task<double> Time(Func<Task<bool>> operation, int tasks)
    {
        var clock = Stopwatch.StartNew();
        int[] counts = await Task.WhenAll(Enumerable.Range(0, tasks).Select(_ => Task.Run(async () =>
        {
            int count = 0;
            do
            {
                if (!await operation()) throw new InvalidDataException("cannot measure: a result is wrong");
                count++;
            } while (clock.Elapsed.TotalSeconds < Seconds);
            return count;
        })));
        return clock.Elapsed.TotalSeconds / counts.Sum();
    }
}

// A read copies each byte once, as a file does. A write counts only if its first and last byte are right.
sealed class Pattern(long size) : Stream
{
    const int PieceBytes = 1_000_000, Period = 250;
    static readonly byte[] Bytes = Enumerable.Range(0, PieceBytes + Period).Select(n => (byte)(n % Period)).ToArray();

    public override bool CanRead => true;
    public override bool CanWrite => true;
    public override bool CanSeek => false;
    public override long Length => size;
    public override long Position { get; set; }

    public override int Read(Span<byte> buffer)
    {
        int length = (int)Math.Min(Math.Min(buffer.Length, PieceBytes), size - Position);
        Bytes.AsSpan((int)(Position % Period), length).CopyTo(buffer);
        Position += length;
        return length;
    }

    public override void Write(ReadOnlySpan<byte> piece)
    {
        if (!piece.IsEmpty && piece[0] == Position % Period && piece[^1] == (Position + piece.Length - 1) % Period) Position += piece.Length;
    }

    public override ValueTask WriteAsync(ReadOnlyMemory<byte> piece, CancellationToken token)
    {
        Write(piece.Span);
        return default;
    }

    public override int Read(byte[] buffer, int start, int room) => Read(buffer.AsSpan(start, room));
    public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken token) => new(Read(buffer.Span));
    public override Task<int> ReadAsync(byte[] buffer, int start, int room, CancellationToken token) =>
        Task.FromResult(Read(buffer, start, room));
    public override void Write(byte[] piece, int start, int length) => Write(piece.AsSpan(start, length));
    public override Task WriteAsync(byte[] piece, int start, int length, CancellationToken token) =>
        WriteAsync(piece.AsMemory(start, length), token).AsTask();
    public override void Flush() { }
    public override Task FlushAsync(CancellationToken token) => Task.CompletedTask;
    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();
    public override void SetLength(long value) => throw new NotSupportedException();
}
