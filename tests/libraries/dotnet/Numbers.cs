// The page of test_native.py: Numbers CPP_ADDRESS PYTHON_ADDRESS. It also runs on mono.

using System;
using System.Collections;
using System.Collections.Generic;
using System.Collections.ObjectModel;
using System.Linq;

internal static class Numbers
{
    private const int Many = 300000;

    private static void Main(string[] words)
    {
        TheSignaturesAreFetchedUnnoticed(words[0]);
        using (var hit = new Zhit(words[0]))
        {
            ListsReachEveryKindOfParameter(hit);
            SlicesAndListsAreNotCopied(hit);
            RefilledBuffersAreCopied(hit);
            ResultsAreNarrowedExactly(hit);
        }

        using (var hit = new Zhit(words[1]))
        {
            PythonGetsWhatItAlwaysGot(hit);
        }

        Console.WriteLine("done");
    }

    // This runs first, while the client knows nothing about the server.
    private static void TheSignaturesAreFetchedUnnoticed(string address)
    {
        using (var hit = new Zhit(address))
        {
            var first = hit.CallAsync<double[]>("doubles", Doubles());
            var second = hit.CallAsync("crash", new double[1]);
            Same(first.Result, Doubles());
            var lost = Thrown<Zhit.Lost>(() => second.GetAwaiter().GetResult());
            Check(lost.Answered == 1 && lost.MayHaveRun == 2, "the numbers of requests");
        }
    }

    private static void ListsReachEveryKindOfParameter(Zhit hit)
    {
        var ints = Enumerable.Range(0, 5000).ToList();
        var doubles = ints.ConvertAll(number => number * 0.37);
        Same(hit.Call<List<double>>("doubles", new Zhit.Named("value", new ReadOnlyCollection<double>(doubles))), doubles);
        Same(hit.Call<int[]>("set", ints), ints);
        Same(hit.Call<byte[]>("uint8s", ints.ConvertAll(number => (byte)number)), ints.ConvertAll(number => (byte)number));
        Same(hit.Call<double[][]>("rows", new List<List<double>> { doubles, new List<double>(), doubles })[2], doubles);
        var series = hit.Call<Dictionary<string, double[]>>("series", new Dictionary<string, object> { { "values", doubles }, { "gaps", doubles } });
        Same(series["gaps"], series["values"]);
        Thrown<Zhit.Raised>(() => hit.Call("bytes", new List<byte>(new byte[5000])));
        doubles[0] = double.NaN;
        Check(!hit.Call<bool>("is_negative", doubles) && double.IsNaN(doubles[0]), "the sign of NaN");
        var point = new[] { 1f, 2f, 3f };
        Check(hit.Call<float>("middle", point) == 2f, "a small array as a tuple, after long lists");
    }

    private static void SlicesAndListsAreNotCopied(Zhit hit)
    {
        var list = Doubles();
        var bytes = list.Select(number => (byte)(int)number).ToArray();
        var pixels = Array.ConvertAll(bytes, one => (ushort)(one * 257));
        var image = new Dictionary<string, object> { { "pixels", new ArraySegment<ushort>(pixels, 3, Many - 5) }, { "size", Tuple.Create(1, 2) } };
        Same(Zhit.As<ushort[]>(hit.Call<Dictionary<string, object>>("image", image)["pixels"]), pixels.Skip(3).Take(Many - 5));
        foreach (var count in new[] { 0, 9, Many - 7 })
        {
            Same(hit.Call<ArraySegment<byte>>("bytes", new ArraySegment<byte>(bytes, 7, count)), bytes.Skip(7).Take(count));
        }
#if NET
        var array = list.Prepend(0).ToArray();
        foreach (var value in new object[] { list, array.AsMemory(1), new ArraySegment<double>(array, 1, Many), new Foreign(array).Memory[1..] })
        {
            var before = GC.GetTotalAllocatedBytes(true);
            hit.Call("is_negative", value);
            Check(GC.GetTotalAllocatedBytes(true) - before < Many * sizeof(double) / 4, "the memory for " + value.GetType());
            Same(hit.Call<double[]>("doubles", value), list);
        }

        var allocated = GC.GetTotalAllocatedBytes(true);
        var echo = hit.Call<ushort[]>("uint16s", pixels);
        Check(GC.GetTotalAllocatedBytes(true) - allocated < Many * 8, "the memory for an image");
        Same(echo, pixels);
#endif
    }

    private static void RefilledBuffersAreCopied(Zhit hit)
    {
        var list = Doubles();
        var buffer = new byte[Many];
        var blocker = hit.CallAsync("zeros", 10000000);
        var doubles = hit.CallAsync<double[]>("doubles", list);
        var bytes = hit.CallAsync<byte[]>("bytes", new ArraySegment<byte>(buffer));
        list.Reverse();
        buffer[Many - 1] = 1;
        blocker.Wait();
        Same(doubles.Result, Doubles());
        Same(bytes.Result, new byte[Many]);
        var chunks = Enumerable.Range(1, 3).Select(number => new ArraySegment<byte>(buffer, 0, buffer[0] = (byte)number));
        Same(hit.Call<byte[][]>("chunks", chunks).Select(chunk => (int)chunk[0]), Enumerable.Range(1, 3));
    }

    // An array is converted in bulk, and each of its items alone is not. Both must agree.
    private static void ResultsAreNarrowedExactly(Zhit hit)
    {
        var widths = new[] { 7, 8, 15, 16, 24, 31, 32, 53, 63 };
        var edges = widths.SelectMany(bits => new[] { -1L, 0, 1 }.Select(step => (1L << bits) + step));
        var numbers = edges.SelectMany(edge => new[] { edge, unchecked(-edge) }).ToList();
        foreach (var number in numbers)
        {
            var sources = unchecked(new object[]
            {
                new[] { number }, new[] { (ulong)number }, new[] { (int)number }, new[] { (uint)number }, new[] { (short)number },
                new[] { (ushort)number }, new[] { (sbyte)number }, new[] { number / 2.0 }, new[] { number / 2f }, new List<object> { number },
            });
            foreach (IList source in sources)
            {
                Agree<sbyte>(source);
                Agree<byte>(source);
                Agree<short>(source);
                Agree<ushort>(source);
                Agree<int>(source);
                Agree<uint>(source);
                Agree<long>(source);
                Agree<ulong>(source);
                Agree<float>(source);
                Agree<double>(source);
            }
        }

        var longs = Enumerable.Range(0, 3000).Select(number => number == 2500 ? -1L : number).ToArray();
        Same(hit.Call<short[]>("int64s", longs), longs.Select(number => (short)number));
        Check(Thrown<InvalidCastException>(() => hit.Call<uint[]>("int64s", longs)).Message.Contains("in item 2500"), "the place of a misfit");
    }

    private static void PythonGetsWhatItAlwaysGot(Zhit hit)
    {
        var odd = new List<double> { -0.0, 1e300, 5e-324, 0.1 + 0.2, 3, double.NaN, double.NegativeInfinity };
        Same(hit.Call<string>("show", odd), "[-0.0, 1e+300, 5e-324, 0.30000000000000004, 3.0, nan, -inf]");
        Same(hit.Call<string>("show", new List<long> { long.MinValue, 1L << 53 }), "[-9223372036854775808, 9007199254740992]");
        Same(hit.Call<string>("show", new[] { ulong.MaxValue }), "[18446744073709551615]");
        foreach (var value in new object[] { Doubles(), new ArraySegment<double>(Doubles().ToArray()) })
        {
            Same(hit.Call<string>("show", value).Substring(0, 12), "[0.0, 0.37, ");
        }
    }

    private static List<double> Doubles()
    {
        return Enumerable.Range(0, Many).Select(number => number * 0.37).ToList();
    }

    private static void Agree<T>(IList source)
    {
        Func<Func<T>, object> outcome = convert =>
        {
            try
            {
                return convert();
            }
            catch (InvalidCastException)
            {
                return "refused";
            }
        };
        Check(outcome(() => Zhit.As<T[]>(source)[0]).Equals(outcome(() => Zhit.As<T>(source[0]))), source[0] + " as " + typeof(T));
    }

    private static void Same<T>(IEnumerable<T> actual, IEnumerable<T> expected)
    {
        Check(actual.SequenceEqual(expected), "the items " + string.Join(" ", actual.Take(60)));
    }

    private static T Thrown<T>(Action call)
        where T : Exception
    {
        try
        {
            call();
        }
        catch (T error)
        {
            return error;
        }

        throw new InvalidOperationException("no " + typeof(T));
    }

    private static void Check(bool isRight, string what)
    {
        if (!isRight)
        {
            throw new InvalidOperationException("wrong: " + what);
        }
    }

#if NET
    // Memory that is not known to be an array, like that of a mapped file.
    private sealed class Foreign(double[] items) : System.Buffers.MemoryManager<double>
    {
        public override Span<double> GetSpan() => items;

        public override System.Buffers.MemoryHandle Pin(int elementIndex) => throw new NotSupportedException();

        public override void Unpin()
        {
        }

        protected override void Dispose(bool disposing)
        {
        }
    }
#endif
}
