// The pages of test_calls.py: Calls C_SERVER PYTHON_CLASS BUSY_ADDRESS, or Calls C_SERVER BYTES for one large stream. It also runs on mono.

#pragma warning disable CA1844, CA1861 // These ask for faster code, which a test does not need.

using System;
using System.Collections.Generic;
using System.Diagnostics;
using System.Globalization;
using System.IO;
using System.Linq;
using System.Threading;
using System.Threading.Tasks;
using static Zhit;

internal static partial class Calls
{
    private const int Seed = 64;
    private const long MaxMemoryBytes = 100000000;

    private static bool s_isAsync;

    private static void Main(string[] words)
    {
#if NET
        var german = (CultureInfo)CultureInfo.InvariantCulture.Clone(); // The program runs without ICU.
        german.NumberFormat.NumberDecimalSeparator = ",";
        german.NumberFormat.NumberGroupSeparator = ".";
#else
        var german = new CultureInfo("de-DE");
#endif
        CultureInfo.DefaultThreadCurrentCulture = CultureInfo.CurrentCulture = german;
        Equal($"{1.5}", "1,5");
        foreach (var isAsync in new[] { false, true })
        {
            s_isAsync = isAsync;
            if (words.Length == 2)
            {
                On(words[0], hit => LargeStreamNeedsLittleMemory(hit, long.Parse(words[1], german)));
                continue;
            }

            On(words[0], ValuesComeBackExactly, WrongTypesAreRefused, HandlesEndWithTheirRelease, CancelledCallKeepsTheHit, PiecesAndErrors);
            On(words[1], ResultsOfPythonHaveTypes, GeneratorsEnd, PythonReportsProgress, hit => Upper(hit, 3000000));
            On(string.Join(",", words[2], words[2], words[2], words[0]), hit => Upper(hit, 300000));
            CutUploadsNeverCount(words[0]);
            CutUploadsNeverCount(words[1]);
            On(words[1], FailedOpenEndsTheHit);
            On(words[0], BytesAreNoNumbers, FloatsTravelRaw, DisposeEndsAStalledDownload);
            On(words[1], ClassesGetLists);
            SessionGetsTheLastReleases(words[0]);
        }

        if (words.Length > 2)
        {
            On(words[0], hit => SolveAsync(hit).GetAwaiter().GetResult());
            On(words[0], hit => InterfaceCallsATableAsync(hit).GetAwaiter().GetResult(), CheckListsTheDifferencesToATable);
            On(words[1], InterfaceCallsAClass);
            On(words[0], hit => Fails<Lost>("", () => hit.Call("crash")));
            On(words[0], hit => Equal(hit.Call<int>("alive"), 0));
            BlockingCallsEndWithoutThePool(words[0]);
        }

        Console.WriteLine("done");
    }

    private static async Task SolveAsync(Zhit hit)
    {
        using (var thing = await hit.CallAsync<Handle>("make", "a"))
        {
            Equal(await thing.CallAsync("name"), "a");
            var (quotient, rest) = await hit.CallAsync<(int, double)>("divide", 7, 2, new Into(Stream.Null), CancellationToken.None);
            Equal(quotient + rest, 4.0);
        }

        var numbers = Enumerable.Range(0, 50).ToArray();
        Same(await Task.WhenAll(numbers.Select(number => Task.Run(() => hit.CallAsync<int>("echo_int", number)))), numbers);
    }

    private static void ValuesComeBackExactly(Zhit hit)
    {
        var random = new Random(Seed);
        var bytes = new byte[160000];
        random.NextBytes(bytes);
        var longs = Enumerable.Range(0, bytes.Length / 8).Select(i => BitConverter.ToInt64(bytes, 8 * i)).ToArray();
        var doubles = longs.Select(BitConverter.Int64BitsToDouble).Where(one => !double.IsNaN(one)).ToArray();
        Same(Call<byte[]>(hit, "echo_bytes", bytes), bytes);
        Same(Call<long[]>(hit, "echo_int64s", longs), longs);
        Same(Call<long[]>(hit, "echo_int64s", longs.Take(300).ToList()), longs.Take(300));
        Same(Call<double[]>(hit, "echo_doubles", doubles), doubles);
        Same(Call<List<double>>(hit, "echo_doubles", doubles.Take(300).ToList()), doubles.Take(300));
        Same(Call<IReadOnlyList<long>>(hit, "echo_ints", new[] { 1, -2 }), new[] { 1L, -2L });
        Same(Call<uint[]>(hit, "echo_int64s", new[] { uint.MaxValue }), new[] { uint.MaxValue });
        foreach (var number in doubles.Take(100).Concat(new[] { 1.5, -0.0, 1e20, double.Epsilon, double.MaxValue, double.NegativeInfinity }))
        {
            Equal(BitConverter.DoubleToInt64Bits(Call<double>(hit, "echo_double", number)), BitConverter.DoubleToInt64Bits(number));
        }

        Equal(Call<long>(hit, "echo_int64", long.MinValue), long.MinValue);
        Equal(Call<string>(hit, "echo_text", "ä€😀\"\\\n"), "ä€😀\"\\\n");
        Equal(Call<int>(hit, "subtract", new Named("b", 1), new Named("a", 3)), 2);
        Equal(Call<Tuple<int, DayOfWeek>>(hit, "divide", 7, 2), Tuple.Create(3, DayOfWeek.Monday));
        Equal(Call<(int?, string, Handle)>(hit, "nulls"), ((int?)null, (string)null, (Handle)null));
        Equal(Call<Tuple<int, int, int, int, int, int, int, Tuple<long>>>(hit, "range", 8), Tuple.Create(0, 1, 2, 3, 4, 5, 6, 7L));
#if NET
        Equal(Call<(int, int, int, int, int, int, int, int, long)>(hit, "range", 9), (0, 1, 2, 3, 4, 5, 6, 7, 8L));
#endif
    }

    private static void WrongTypesAreRefused(Zhit hit)
    {
        Fails<InvalidCastException>("the result of echo_double: the Double 2 does not fit", () => Call<int>(hit, "echo_double", 2.0));
        Fails<InvalidCastException>("2147483648", () => Call<int>(hit, "echo_int64", 1L << 31));
        Fails<InvalidCastException>("9007199254740993", () => Call<double>(hit, "echo_int64", (1L << 53) + 1));
        Fails<InvalidCastException>("Double", () => Call<double>(hit, "echo_int64", long.MaxValue));
        Fails<InvalidCastException>("Single", () => Call<float>(hit, "echo_double", 0.1));
        Fails<InvalidCastException>("in item 1, the Int32 -2", () => Call<uint[]>(hit, "echo_ints", new[] { 1, -2 }));
        Fails<InvalidCastException>("a list of 3 items", () => Call<(int, int)>(hit, "range", 3));
        Fails<InvalidCastException>("null", () => Call<int>(hit, "nothing"));
        Fails<InvalidCastException>("String", () => Call<int>(hit, "echo_text", "1"));
        Equal(Fails<Raised>("value", () => Call<int>(hit, "echo_int", "1")).Name, "TypeError");

        var loop = new List<object>();
        loop.Add(loop);
        Fails<ArgumentException>("MaxDepth", () => Call<int>(hit, "count", loop));
        Fails<ArgumentException>("argument 2 of count: its type is System.Version", () => Call<int>(hit, "count", 1, new Version()));
        Fails<ArgumentException>("only one Stream", () => Call<int>(hit, "count", Stream.Null, Stream.Null));
        Fails<ArgumentException>("part of another value", () => Call<int>(hit, "count", new[] { Stream.Null }));
        Fails<ArgumentException>("twice", () => Call<int>(hit, "count", new Named("a", 1), new Named("a", 1)));
        Equal(Call<int>(hit, "count"), 1);
    }

    private static void HandlesEndWithTheirRelease(Zhit hit)
    {
        var thing = Call<Handle>(hit, "make", "a");
        Equal(thing.Name, "Thing");
        Equal(thing.Call<Handle>("part", "b").Call<string>("name"), "a/b");
        On("never-used.sock", other => Fails<ArgumentException>("another Hit", () => other.Call("name_of", thing)));

        var second = Call<Handle>(hit, "make", "c");
        second.Dispose();
        second.Dispose();
        Fails<ObjectDisposedException>("", () => second.Call("name"));
        Fails<OperationCanceledException>("", () => Call<int>(hit, "count", new CancellationToken(true)));
        Equal(Call<string>(hit, "destroyed"), "c ");

        Fails<InvalidCastException>("Handle", () => Call<int>(hit, "make", "d"));
        Equal(Call<string>(hit, "destroyed"), "d ");
        Equal(Call<int>(hit, "alive"), 2); // Those of earlier pages have ended without Dispose.
    }

    private static void CancelledCallKeepsTheHit(Zhit hit)
    {
        using (var cancel = new CancellationTokenSource())
        {
            var progress = new Reporter(report => cancel.Cancel());
            Fails<OperationCanceledException>("", () => Call<object>(hit, "wait", cancel.Token, progress));
            Equal(progress.Text, "waiting");
            Equal(Call<int>(hit, "count"), 1);
        }
    }

    private static void PiecesAndErrors(Zhit hit)
    {
        Equal(Call<(int, byte[])>(hit, "pattern", 300).Item2.Length, 300);
        var error = Fails<Raised>("Broken: after the pieces", () => Call<int>(hit, "pattern_and_fail", 70000, new Into(Stream.Null)));
        Fails<InvalidCastException>("bytes, not pieces", () => Call<object>(hit, "echo_bytes", new byte[1], new Into(Stream.Null)));
        Equal((error.Name, error.Text, error.Traceback, error.Code), ("Broken", "after the pieces", "", 70));
        Same(Call<byte[]>(hit, "ignore", new byte[70000], new Letters(200000)), new byte[70000]);
        Upper(hit, 0);
    }

    private static void ResultsOfPythonHaveTypes(Zhit hit)
    {
        Equal(Call<object>(hit, "echo", null), null);
        Same(Call<string[]>(hit, "echo", new[] { "a", "b" }), new[] { "a", "b" });
        Equal(Call<Dictionary<int, List<bool>>>(hit, "echo", new Dictionary<int, bool[]> { { 5, new[] { true } } })[5].Single(), true);
        foreach (var text in new[] { "\udc00ä\ud800", new string('ä', 20000) + "\ud800😀\udc00" })
        {
            Echo(hit, text);
        }

        Echo(hit, (1, "a", Tuple.Create(0.5f, ulong.MaxValue)));
        Echo(hit, -1.50m);
        Echo(hit, new Guid("12345678-1234-5678-1234-567812345678"));
        Echo(hit, TimeSpan.FromTicks(-1234567890));
        Echo(hit, new DateTime(2026, 12, 24, 18, 0, 0));
        Echo(hit, new DateTime(2026, 12, 24, 18, 0, 0, 1, DateTimeKind.Utc));
        Echo(hit, new DateTimeOffset(2026, 12, 24, 18, 0, 0, TimeSpan.FromHours(-3.5)));
        Fails<InvalidCastException>("decimal", () => Call<decimal>(hit, "tiny"));
        Equal(Call<(int, int)>(hit, "point"), (1, 2));
        Equal(As<IDictionary<string, int>>(Call<Marker>(hit, "point"))["y"], 2);

        var error = Fails<Raised>("IndexError: no b", () => Call<int>(hit, "fail", "b", new Named("size", 3)));
        Equal(error.Names[1], "LookupError");
        Equal(error.ToString().Contains("in fail"), true);
    }

    private static void GeneratorsEnd(Zhit hit)
    {
        Same(Call<Generator>(hit, "lines").Items<string>().Take(1), new[] { "a" });
        Equal(Call<string>(hit, "last_event"), "generator closed");
        var lines = Call<Generator>(hit, "lines");
        Same(lines.Items<string>(), new[] { "a", "b" });
        Equal(lines.Current, 7L);
    }

    private static void PythonReportsProgress(Zhit hit)
    {
        using (var cancel = new CancellationTokenSource())
        {
            Fails<OperationCanceledException>("", () => Call<object>(hit, "wait", new Reporter(report => cancel.Cancel()), cancel.Token));
            Echo(hit, 1);
        }
    }

    // Each server has one slot, so it has finished a page before the next one begins.
    private static void CutUploadsNeverCount(string address)
    {
        var before = 0;
        On(address, hit => before = Call<int>(hit, "digests"));
        On(address, hit =>
        {
            Fails<FormatException>("broken", () => Call<string>(hit, "digest", new Letters(200000, () => { throw new FormatException("broken"); })));
            Fails<Lost>("", () => Call<int>(hit, "digests"));
        });
        using (var cancel = new CancellationTokenSource())
        {
            var source = new Letters(200000, cancel.Cancel);
            On(address, hit => Fails<OperationCanceledException>("", () => Call<string>(hit, "digest", source, cancel.Token)));
        }

        On(address, hit => Call<string>(hit, "digest", new Letters(200000)));
        On(address, hit => Equal(Call<int>(hit, "digests"), before + 1));
    }

    private static void FailedOpenEndsTheHit(Zhit hit)
    {
        Fails<Raised>("TypeError", () => hit.Open(1, 2, 3));
        Fails<Lost>("opened", () => hit.Call("point"));
    }

    private static void BytesAreNoNumbers(Zhit hit)
    {
        var bytes = BitConverter.GetBytes(1.5f);
        Fails<InvalidCastException>("a buffer of 4 bytes", () => Call<float[]>(hit, "echo_bytes", bytes));
        Fails<InvalidCastException>("a buffer of 4 bytes", () => Call<List<short>>(hit, "echo_bytes", bytes));
        Fails<InvalidCastException>("a buffer of 4 bytes", () => Call<(int, int, int, int)>(hit, "echo_bytes", bytes));
        Same(Call<List<byte>>(hit, "echo_bytes", bytes), bytes);
#if NET
        Same(Call<ReadOnlyMemory<byte>>(hit, "echo_bytes", bytes.AsMemory(1, 2)).ToArray(), bytes.Skip(1).Take(2));
#endif
    }

    private static void FloatsTravelRaw(Zhit hit)
    {
        var floats = Enumerable.Repeat(0.1f, 4000000).ToArray(); // Their JSON would exceed MaxLineBytes.
        Fails<Raised>("4000000", () => Call<double>(hit, "volume", floats));
        Equal(Call<double>(hit, "dot", new[] { 0.1f, 0 }, new short[] { -2, 1 }), -2.0 * 0.1f);
    }

    private static void ClassesGetLists(Zhit hit)
    {
        var rows = new Queue<short[]>(new[] { new short[5000], new short[] { 7 } });
        var once = Enumerable.Range(0, 2).Select(unused => rows.Dequeue());
        Same((List<object>)Call<List<object>>(hit, "echo", once)[1], new object[] { 7L });
#if NET
        if (s_isAsync)
        {
            Equal(Call<bool>(hit, "is_list", Enumerable.Repeat(ulong.MaxValue, 2000000).ToArray()), false);
        }
#endif
    }

    private static void DisposeEndsAStalledDownload(Zhit hit)
    {
        using (var cancel = new CancellationTokenSource())
        {
            Fails<Lost>("closed", () => Call<long>(hit, "pattern", 9, new Into(new Stalled(hit.Dispose)), cancel.Token));
        }
    }

    private static void SessionGetsTheLastReleases(string address)
    {
        var first = new Zhit(address, ttl: "60s");
        Call<Handle>(first, "make", "last").Dispose();
        first.Dispose();
        using (var second = new Zhit(address, hit: first.Key))
        {
            Equal(Call<string>(second, "destroyed"), "last ");
        }
    }

    // The pool stays full until the program exits.
    private static void BlockingCallsEndWithoutThePool(string address)
    {
        var threads = Environment.ProcessorCount;
        Equal(ThreadPool.SetMinThreads(threads, threads) && ThreadPool.SetMaxThreads(threads, threads), true);
        var taken = new SemaphoreSlim(0);
        for (var i = 0; i < threads; i++)
        {
            ThreadPool.QueueUserWorkItem(unused => { taken.Release(); Thread.Sleep(Timeout.Infinite); });
            taken.Wait();
        }

        s_isAsync = false;
        On(address, CancelledCallKeepsTheHit);
        On(address, hit => Equal(Enumerable.Range(0, 20000).Count(number => hit.Call<int>("echo_int", number) == number), 20000));
        using (var hit = new Zhit(address, deadline: TimeSpan.FromMilliseconds(300)))
        {
            Fails<Lost>("deadline", () => hit.Call("pattern", 9, new Into(new Stalled(() => { }))));
        }
    }

    private static void LargeStreamNeedsLittleMemory(Zhit hit, long length)
    {
        Upper(hit, length);
        var peak = Process.GetCurrentProcess().PeakWorkingSet64;
        Console.Error.WriteLine("bytes of memory: " + peak);
        Equal(peak > 0 && peak < MaxMemoryBytes, true);
    }

    private static void Upper(Zhit hit, long length)
    {
        var sink = new Letters(0);
        Equal(Call<long>(hit, "upper", new Letters(length), new Into(sink)), length);
        Equal(sink.Written, length);
    }

    private static void Echo<T>(Zhit hit, T value) => Equal(Call<T>(hit, "echo", value), value);

    private static T Call<T>(Zhit hit, string method, params object[] arguments) =>
        s_isAsync ? hit.CallAsync<T>(method, arguments).GetAwaiter().GetResult() : hit.Call<T>(method, arguments);

    private static void On(string address, params Action<Zhit>[] pages)
    {
        foreach (var page in pages)
        {
            using (var hit = new Zhit(address))
            {
                page(hit);
            }
        }
    }

    private static void Same<T>(IEnumerable<T> got, IEnumerable<T> expected) => Equal(got.SequenceEqual(expected), true);

    private static void Equal(object got, object expected)
    {
        if (!Equals(got, expected))
        {
            throw new InvalidOperationException($"expected {expected}, got {got}");
        }
    }

    private static T Fails<T>(string text, Action action)
        where T : Exception
    {
        try
        {
            action();
        }
        catch (T error) when (error.Message.Contains(text))
        {
            return error;
        }

        throw new InvalidOperationException($"expected {typeof(T)}: {text}");
    }

    private sealed class Reporter : IProgress<Progress>
    {
        private readonly Action<Progress> _report;

        public Reporter(Action<Progress> report)
        {
            _report = report;
        }

        public string Text { get; private set; }

        public void Report(Progress value)
        {
            Text = value.Text;
            _report(value);
        }
    }

    // Its first write never ends, and ignores the token.
    private sealed class Stalled : MemoryStream
    {
        private readonly Action _atWrite;

        public Stalled(Action atWrite)
        {
            _atWrite = atWrite;
        }

        public override void Write(byte[] buffer, int offset, int count) => WriteAsync(buffer, offset, count).Wait();

        public override Task WriteAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken)
        {
            _atWrite();
            return new TaskCompletionSource<bool>().Task;
        }
    }

    // Gives the letter a, and takes the letter A. Like a body of ASP.NET Core, it refuses to block in an asynchronous call.
    private sealed class Letters : Stream
    {
        private static readonly byte[] Lower = Enumerable.Repeat((byte)'a', 65536).ToArray();

        private readonly Action _atEnd;
        private long _left;

        public Letters(long length, Action atEnd = null)
        {
            _left = length;
            _atEnd = atEnd;
        }

        public long Written { get; private set; }

        public override bool CanRead => true;

        public override bool CanWrite => true;

        public override bool CanSeek => false;

        public override long Length => Unsupported();

        public override long Position
        {
            get { return Unsupported(); }
            set { Unsupported(); }
        }

        public override int Read(byte[] buffer, int offset, int count) => Give(buffer, offset, count, false);

        public override Task<int> ReadAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
            Task.FromResult(Give(buffer, offset, count, true));

        public override void Write(byte[] buffer, int offset, int count) => Take(buffer, offset, count, false);

        public override Task WriteAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken)
        {
            Take(buffer, offset, count, true);
            return Task.CompletedTask;
        }

        public override void Flush() => Unsupported();

        public override long Seek(long offset, SeekOrigin origin) => Unsupported();

        public override void SetLength(long value) => Unsupported();

        private static long Unsupported()
        {
            throw new NotSupportedException();
        }

        private int Give(byte[] buffer, int offset, int room, bool isAsync)
        {
            Equal(isAsync, s_isAsync);
            var count = (int)Math.Min(_left, Math.Min(room, Lower.Length));
            Buffer.BlockCopy(Lower, 0, buffer, offset, count);
            _left -= count;
            if (count == 0)
            {
                _atEnd?.Invoke();
            }

            return count;
        }

        private void Take(byte[] buffer, int offset, int count, bool isAsync)
        {
            Equal(isAsync, s_isAsync);
            Equal(buffer[offset] == 'A' && buffer[offset + count - 1] == 'A', true);
            Written += count;
        }
    }
}
