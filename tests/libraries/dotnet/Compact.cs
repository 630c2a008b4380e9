// The page of test_compact.py: Compact ADDRESS. It prints how each generated result converts to each type. It also runs on mono.

using System;
using System.Collections;
using System.Collections.Generic;
using System.Linq;
using System.Security.Cryptography;
using System.Text;

internal static class Compact
{
    private const int Seeds = 21; // Each of the server's seven lengths with each of its three kinds of text.

    private static void Main(string[] words)
    {
        using (var hit = new Zhit(words[0]))
        {
            for (var seed = 0; seed < Seeds; seed++)
            {
                ShowLists(hit, "pixels", seed);
                ShowLists(hit, "texts", seed);
                Show<byte[][]>(hit, "bytes", seed);
                Show<object>(hit, "scans", seed);
                Show<Scan<ushort[], string[]>[]>(hit, "scans", seed);
                Show<List<Scan<int[], List<string>>>>(hit, "scans", seed);
                Show<Scan<Array, IEnumerable<string>>[]>(hit, "scans", seed);
                Show<Scan<object, string[]>[]>(hit, "scans", seed);
                Show<Scan<byte[], int[]>[]>(hit, "scans", seed);
                Show<object>(hit, "nested", seed);
                Show<Dictionary<string, Tuple<ushort[], string[]>>>(hit, "nested", seed);
                Show<Dictionary<string, Tuple<ICloneable, IList<IComparable>>>>(hit, "nested", seed);
                SendBack(hit, seed);
            }

            var many = Enumerable.Repeat((ushort)40000, 5000).ToArray();
            Console.WriteLine(hit.Call<int>("sum", many, many, new ushort[] { 1, 2 }, many));
        }
    }

    private static void SendBack(Zhit hit, int seed)
    {
        var pixels = hit.Call<ushort[]>("pixels", seed);
        var texts = hit.Call<string[]>("texts", seed);
        var echo = hit.Call<Scan<ushort[], string[]>>("echo", pixels, texts);
        if (!echo.Pixels.SequenceEqual(pixels) || !echo.Words.SequenceEqual(texts))
        {
            throw new InvalidOperationException("wrong echo of seed " + seed);
        }
    }

    private static void ShowLists(Zhit hit, string method, int seed)
    {
        var shows = new Action<Zhit, string, int>[]
        {
            Show<object>, Show<Array>, Show<IList>, Show<ICloneable>, Show<object[]>, Show<IComparable[]>, Show<ValueType[]>,
            Show<ushort[]>, Show<List<ushort>>, Show<IEnumerable<ushort>>, Show<HashSet<ushort>>, Show<ArraySegment<ushort>?>, Show<ushort?[]>,
            Show<int[]>, Show<IReadOnlyList<int>>, Show<ArraySegment<int>>, Show<short[]>, Show<uint[]>, Show<byte[]>, Show<char[]>, Show<double[]>,
            Show<string[]>, Show<List<string>>, Show<IEnumerable<string>>, Show<HashSet<string>>, Show<DayOfWeek[]>,
            Show<string>, Show<int>, Show<Tuple<int, long>>, Show<Zhit.Marker>,
#if NET
            Show<Memory<ushort>>, Show<ReadOnlyMemory<int>>,
#endif
        };
        foreach (var show in shows)
        {
            show(hit, method, seed);
        }
    }

    private static void Show<T>(Zhit hit, string method, int seed)
    {
        string outcome;
        try
        {
            var text = new StringBuilder();
            Describe(hit.Call<T>(method, seed), text);
            using (var hash = SHA256.Create())
            {
                outcome = text.ToString().Split(' ')[0] + " " + Convert.ToBase64String(hash.ComputeHash(Encoding.Unicode.GetBytes(text.ToString())));
            }
        }
        catch (InvalidCastException error)
        {
            outcome = Uri.EscapeDataString(error.Message);
        }

        Console.WriteLine(method + " " + seed + " as " + typeof(T) + ": " + outcome);
    }

    // Writes the runtime type and the value of each part.
    private static void Describe(object value, StringBuilder text)
    {
        text.Append(value == null ? "null" : value.GetType().ToString()).Append(' ');
        if (value == null || value is IConvertible)
        {
            text.Append(value).Append(';');
            return;
        }

        var type = value.GetType();
        var parts = value is Zhit.Marker ? new[] { ((Zhit.Marker)value).Kind, ((Zhit.Marker)value).Value }
            : type.Name.EndsWith("Memory`1", StringComparison.Ordinal) ? (IEnumerable)type.GetMethod("ToArray").Invoke(value, null)
            : value as IEnumerable ?? type.GetProperties().Select(property => property.GetValue(value));
        foreach (var part in parts)
        {
            Describe(part, text);
        }

        text.Append(')');
    }

    public sealed class Scan<TPixels, TWords>
    {
        public TPixels Pixels { get; set; }

        public TWords Words { get; set; }
    }
}
