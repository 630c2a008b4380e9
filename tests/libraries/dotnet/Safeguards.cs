// The scenarios of test_safeguards.py: Safeguards SCENARIO ADDRESS...

using System;
using System.Collections.Generic;
using System.IO;
using System.IO.Compression;
using System.Linq;
using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Threading;
using System.Threading.Tasks;

internal static class Safeguards
{
    internal enum Colour
    {
        Blue,
        Red,
    }

    internal interface IDoc : IDisposable
    {
        Task<int> Crop(int across, int down);
    }

    internal interface INotes
    {
        Task<string> Note(string text);
        Task<string> Mix(List<double> list, int[] array, Colour[] colours);
    }

    internal interface IRendering
    {
        string Render(int number, int? resolution = null); // With these names, even a second check misses the move.
        string Print(int number, int resolution);
    }

    internal interface IChecked : IRendering
    {
        IDoc Load();
        string Scale(int page, int dpi);
    }

    internal interface IUnchecked
    {
        string Render(int number, int resolution);
    }

    internal interface IPartlyNamed
    {
        string Render(int number, int dpi);
    }

    private static Task Main(string[] words) => words[0] switch
    {
        "retry" => Retry(words[1], words[2]),
        "cancel" => Cancel(Unzipping([1])),
        "cancel-waiting" => Cancel(new byte[100_000]),
        "destroy" => Destroy(words[1]),
        "enums" => Enums(words[1]),
        "finish" => Finish(words[1]),
        "order" => Order(words[1]),
        _ => Release(words[1], words[2]),
    };

    private static async Task Retry(string address, string busy)
    {
        const int Start = 3; // The retry must begin where the stream was.
        var data = RandomNumberGenerator.GetBytes(1_000_000);
        var digest = Convert.ToHexString(SHA256.HashData(data.AsSpan(Start)));
        await File.WriteAllBytesAsync("upload", data);
        var reads = 0;
        foreach (var isAsync in new[] { false, true })
        {
            var subclass = new Counted(data) { Position = Start };
            var file = File.OpenRead("upload");
            file.Position = Start;
            var memory = new MemoryStream(data) { Position = Start };
            foreach (var (kind, stream) in new (string, Stream)[] { ("file", file), ("memory", memory), ("subclass", subclass), ("gzip", Unzipping(data[Start..])) })
            {
                await using var refused = new Zhit(busy);
                await Expect<Zhit.Busy>(() => isAsync ? refused.CallAsync("digest", stream) : Task.FromResult(refused.Call("digest", stream)));
                reads += stream == subclass ? subclass.Reads : 0;
                await using var hit = new Zhit(address);
                Console.WriteLine(kind + (await hit.CallAsync<string>("digest", stream) == digest ? ": whole" : ": cut"));
            }
        }

        Console.WriteLine($"the subclass was read {reads} times");
        var request = new Counted(data);
        await using var raw = new Zhit(busy);
        await Expect<Zhit.Busy>(() => raw.AskAsync(request, Stream.Null));
        Console.WriteLine($"a raw request was read {request.Reads} times");
    }

    // A listener ignores the frame C until the Hit has a slot, so the client must hang up instead.
    private static async Task Cancel(object argument)
    {
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        using var cancel = new CancellationTokenSource();
        listener.Start();
        await using var hit = new Zhit("tcp://" + listener.LocalEndpoint);
        var call = hit.CallAsync("digest", argument, cancel.Token);
        using var link = await listener.AcceptTcpClientAsync();
        using var input = new StreamReader(link.GetStream());
        while (!(await input.ReadLineAsync()).Contains("announce", StringComparison.Ordinal))
        {
        }

        await cancel.CancelAsync();
        Console.WriteLine((await input.ReadToEndAsync()).Length + " more bytes");
        await Expect<OperationCanceledException>(() => call);
    }

    private static async Task Destroy(string address)
    {
        Zhit alive = new(address), released = new(address), told = new(address);
        await alive.CallAsync("load");
        (await released.CallAsync<Zhit.Handle>("load")).Dispose();
        await released.CallAsync("render", 1);
        await told.CallAsync("load");
        await Expect<Zhit.Lost>(() => told.CallAsync("crash"));

        // Once the replacement serves all four slots, the listener has ended the other two Hits as well.
        var later = Enumerable.Range(0, 4).Select(_ => new Zhit(address)).ToList();
        later.ForEach(hit => hit.Call("render", 1));
        Report("alive", alive.Close);
        Report("released", released.Close);
        Report("told", told.Close);
    }

    private static async Task Order(string address)
    {
        var other = new Zhit(address); // It holds the only slot, so no reply arrives before all calls have started.
        await other.CallAsync("note", "");
        await using (var hit = new Zhit(address))
        {
            var notes = hit.As<INotes>();
            var (list, array, colours) = (Enumerable.Repeat(5.0, 5000).ToList(), new[] { 6 }, new[] { Colour.Blue });
            var mixed = notes.Mix(list, array, colours);
            (list[0], array[0], colours[0]) = (0, 0, Colour.Red);
            var calls = new[] { notes.Note("a"), hit.CallAsync<string>("note", "b"), notes.Note("c") };
            await other.DisposeAsync();
            Console.WriteLine(await mixed);
            Console.WriteLine((await Task.WhenAll(calls))[2]);
        }

        await using var second = new Zhit(address, pool: "first"); // The signatures are cached by pool, so this Hit lacks them too.
        var doc = await second.CallAsync<IDoc>("load");
        var cropped = doc.Crop(5, 3);
        doc.Dispose();
        Console.WriteLine(await cropped);
    }

    private static async Task Release(string first, string next)
    {
        File.CreateSymbolicLink("app.sock", first);
        await using (var before = new Zhit("app.sock"))
        {
            await before.CheckAsync<IChecked>();
            Console.WriteLine(before.As<IChecked>().Render(1, 300));
            before.As<IUnchecked>().Render(1, 300);
        }

        File.Delete("app.sock");
        File.CreateSymbolicLink("app.sock", next);
        await using var hit = new Zhit("app.sock");
        var pdf = hit.As<IChecked>();
        Action render = () => Console.WriteLine(pdf.Render(1, 300));
        await Refuse(render); // With the old signatures.
        await Refuse(render); // With the new ones.
        await hit.CheckAsync<IRendering>();
        await Refuse(render);
        await Refuse(() => Console.WriteLine(pdf.Load().Crop(5, 3).GetAwaiter().GetResult()));
        await Refuse(() => Console.WriteLine(pdf.Print(1, 300))); // A parameter that the interface lacks has replaced a removed one.
        Console.WriteLine("omitted: " + pdf.Render(1));
        Console.WriteLine("renamed: " + pdf.Scale(1, 300));
        await Refuse(() => Console.WriteLine(hit.As<IUnchecked>().Render(1, 300)));
        Console.WriteLine((await Expect<Zhit.Mismatch>(() => Task.Run(() => hit.As<IPartlyNamed>().Render(1, 300)))).Differences.Single());

        // After a rollback, the signatures that caused the Mismatch must not stay in use.
        File.Delete("app.sock");
        File.CreateSymbolicLink("app.sock", first);
        await using var after = new Zhit("app.sock");
        Console.WriteLine("rolled back: " + after.As<IPartlyNamed>().Render(1, 300));
    }

    private static async Task Enums(string address)
    {
        await using var hit = new Zhit(address);
        var colours = new[] { Colour.Blue };
        var calls = new[] { hit.CallAsync<string>("mix", new List<double> { 5 }, new List<int> { 6 }, colours), hit.CallAsync<string>("note", "a") };
        colours[0] = Colour.Red;
        Console.WriteLine(string.Join(", ", await Task.WhenAll(calls)));
        Console.WriteLine(hit.Call<string>("mix", new List<double> { 5 }, new List<int> { 6 }, new Zhit.Named("colours", colours)));
        Console.WriteLine(hit.Call<string>("render", Colour.Red));
        Console.WriteLine((await Expect<Zhit.Lost>(() => hit.CallAsync("crash"))).Answered + " answered");
    }

    private static async Task Finish(string address)
    {
        foreach (var isAsync in new[] { false, true })
        {
            var hit = new Zhit(address);
            await hit.CallAsync("report", $"{isAsync}.txt");
            await (isAsync ? hit.DisposeAsync().AsTask() : Task.Run(hit.Dispose));
            Console.WriteLine(await File.ReadAllTextAsync($"{isAsync}.txt"));
        }

        // The stalled call goes on until the file exists, so a Close that waited would fail with its own timeout.
        var late = new Zhit(address, timeout: "1s");
        await late.CallAsync("load");
        Console.WriteLine((await Expect<Zhit.Failed>(() => late.CallAsync("stall", "go"))).Code);
        Report("after a timeout", late.Close);
        await File.WriteAllTextAsync("go", "");
    }

    private static async Task Refuse(Action call)
    {
        Console.WriteLine((await Expect<Zhit.Raised>(() => Task.Run(call))).Message);
    }

    private static async Task<T> Expect<T>(Func<Task> call)
        where T : Exception
    {
        try
        {
            await call();
        }
        catch (T error)
        {
            return error;
        }

        throw new InvalidOperationException("the call did not throw " + typeof(T).Name);
    }

    private static void Report(string name, Action end)
    {
        try
        {
            end();
            Console.WriteLine(name + ": returned");
        }
        catch (Zhit.Lost)
        {
            Console.WriteLine(name + ": Lost");
        }
    }

    private static GZipStream Unzipping(byte[] data)
    {
        var zipped = new MemoryStream();
        using (var zipper = new GZipStream(zipped, CompressionLevel.NoCompression, true))
        {
            zipper.Write(data);
        }

        zipped.Position = 0;
        return new GZipStream(zipped, CompressionMode.Decompress);
    }

    // It can seek, but its reads have an effect, like those of a stream that computes a hash.
    private sealed class Counted(byte[] data) : MemoryStream(data)
    {
        public int Reads { get; private set; }

        public override int Read(byte[] buffer, int offset, int count)
        {
            Reads++;
            return base.Read(buffer, offset, count);
        }

        public override Task<int> ReadAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
            Task.FromResult(Read(buffer, offset, count));
    }
}
