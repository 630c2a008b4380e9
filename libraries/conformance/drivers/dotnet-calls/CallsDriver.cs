// The driver of the conformance tests for the calls of Zhit.cs. The README of the tests describes its commands.
// With the argument "async", it uses the asynchronous methods. It always writes numbers with a decimal comma, as in German.

using System;
using System.Collections;
using System.Collections.Generic;
using System.Globalization;
using System.IO;
using System.Linq;
using System.Text;
using System.Threading.Tasks;

internal static class CallsDriver
{
    private const int Period = 251;

    private static readonly Dictionary<string, object> Samples = new()
    {
        ["plain"] = List(null, true, false, 0L, -7L, 1.5, "", List(), Map(("a", List(Map(("b", 1L)))))),
        ["text"] = "ä€😀 \"\\\n\0",
        ["integers"] = List((1L << 53) - 1, 1L << 53, -(1L << 53) - 1, long.MinValue),
        ["floats"] = List(0.1, 1e20, -0.0, double.PositiveInfinity, double.NegativeInfinity),
        ["bytes"] = List(new byte[] { 0, 255, 10 }, Array.Empty<byte>(), "{}\n"u8.ToArray()),
        ["forged"] = Map(("$", "handle"), ("v", 1L)),
        ["keys"] = Map((5L, "a"), ("b", 6L)),
        ["time"] = new DateTimeOffset(2026, 12, 24, 18, 0, 0, 250, TimeSpan.Zero),
        ["arrays"] = List(new[] { 1, -2 }, new[] { 1L << 62 }, new[] { 0.5, -0.0 }),
    };

    private static bool s_isAsync;
    private static Zhit s_hit;

    private static async Task Main(string[] arguments)
    {
        s_isAsync = arguments.Contains("async");
        var culture = (CultureInfo)CultureInfo.InvariantCulture.Clone();
        culture.NumberFormat.NumberDecimalSeparator = ",";
        culture.NumberFormat.NumberGroupSeparator = ".";
        CultureInfo.DefaultThreadCurrentCulture = culture;
        while (Console.ReadLine() is string line)
        {
            Console.WriteLine(await AnswerAsync(line.Split(' ')));
        }
    }

    private static async Task<string> AnswerAsync(string[] words)
    {
        try
        {
            return await RunAsync(words);
        }
        catch (Zhit.Raised error)
        {
            return $"raised {error.Name} {Hex(error.Traceback)}";
        }
        catch (Zhit.Failed error)
        {
            return $"failed {(uint)error.Code} {Hex(error.Reason)}";
        }
        catch (Exception error) when (error is Zhit.ZhitException or IOException or InvalidDataException or InvalidOperationException)
        {
            return $"error {Hex(error.Message)}";
        }
    }

    private static async Task<string> RunAsync(string[] words) => words[0] switch
    {
        "abilities" => "abilities ndarray stream pieces columns no-block sessions no-open",
        "open" => await OpenAsync(Text(words[1]), words[2..]),
        "send" => Word(await CallAsync<bool>("is_sample", words[1], new Zhit.Named("value", Samples[words[1]]))),
        "fetch" => Word(AreSame(await FetchAsync(words[1]), Samples[words[1]])),
        "relay" => await RelayAsync(),
        "call" => $"text {Hex(await CallAsync<string>(words[1], "b", new Zhit.Named("size", 3)))}",
        "handle" => $"text {Hex(await NameTwiceAsync())}",
        "items" => $"items {string.Join(' ', await CountAsync())}",
        "upload" => $"text {Hex(await CallAsync<string>("digest", Pattern(Number(words[1]))))}",
        "download" => await DownloadAsync(Number(words[1])),
        "restore" => $"text {Hex(await NameAsync(s_hit.Restore(Text(words[1]))))}",
        "close" => await CloseAsync(),
        _ => throw new NotSupportedException($"unknown command {words[0]}"),
    };

    private static async Task<string> OpenAsync(string address, string[] words)
    {
        object[] arguments = words.Contains("with-arguments") ? ["a", new Zhit.Named("size", 2)] : [];
        s_hit = new Zhit(address, ttl: words.Contains("with-ttl") ? "1m" : null, hit: words.Contains("resumed") ? "key" : null);
        if (words.Contains("in-block"))
        {
            return await WithAsync(arguments);
        }

        if (words.Contains("without-open") || words.Contains("resumed"))
        {
            return "ok";
        }

        if (s_isAsync)
        {
            await s_hit.OpenAsync(arguments);
        }
        else
        {
            s_hit.Open(arguments);
        }

        return "ok";
    }

    // Its result answers the command that ends the block.
    private static async Task<string> WithAsync(object[] arguments)
    {
        try
        {
            return s_isAsync ? await s_hit.WithAsync(BlockAsync, arguments) : s_hit.With(() => BlockAsync().GetAwaiter().GetResult(), arguments);
        }
        catch (AbandonedException)
        {
            return "ok";
        }
    }

    private static async Task<string> BlockAsync()
    {
        Console.WriteLine("ok");
        while (Console.ReadLine() is string line and not "close")
        {
            Console.WriteLine(line == "abandon" ? throw new AbandonedException() : await AnswerAsync(line.Split(' ')));
        }

        return "ok";
    }

    private static async Task<T> CallAsync<T>(string method, params object[] arguments) =>
        s_isAsync ? await s_hit.CallAsync<T>(method, arguments) : s_hit.Call<T>(method, arguments);

    private static async Task<object> FetchAsync(string name) =>
        Samples[name] is DateTimeOffset ? await CallAsync<DateTimeOffset>("sample", name) : await CallAsync<object>("sample", name);

    private static async Task<string> RelayAsync()
    {
        await CallAsync<object>("echo", await CallAsync<object>("sample", "any"));
        return "ok";
    }

    private static async Task<string> NameTwiceAsync()
    {
        using var thing = await CallAsync<Zhit.Handle>("make", "a");
        return await NameAsync(thing) + await CallAsync<string>("name_of", thing);
    }

    private static async Task<string> NameAsync(Zhit.Handle thing) => s_isAsync ? await thing.CallAsync<string>("name") : thing.Call<string>("name");

    private static async Task<List<int>> CountAsync()
    {
        var generator = await CallAsync<Zhit.Generator>("count", 2);
        if (!s_isAsync)
        {
            return generator.Items<int>().ToList();
        }

        var items = new List<int>();
        await foreach (var item in generator.ItemsAsync<int>())
        {
            items.Add(item);
        }

        return items;
    }

    private static async Task<string> DownloadAsync(int length)
    {
        const uint Modulus = 65521;
        using var pieces = new MemoryStream();
        await CallAsync<object>("pattern", length, new Zhit.Into(pieces));
        uint low = 1, high = 0;
        foreach (var one in pieces.ToArray())
        {
            low = (low + one) % Modulus;
            high = (high + low) % Modulus;
        }

        return $"sum {pieces.Length} {(high << 16) | low}";
    }

    private static async Task<string> CloseAsync()
    {
        if (s_isAsync && s_hit != null)
        {
            await s_hit.CloseAsync();
        }

        s_hit?.Close();
        return "ok";
    }

    private static bool AreSame(object got, object expected) => (got, expected) switch
    {
        (double one, double other) => BitConverter.DoubleToInt64Bits(one) == BitConverter.DoubleToInt64Bits(other),
        (IDictionary one, IDictionary other) => HaveSameItems(one.Keys, other.Keys) && HaveSameItems(one.Values, other.Values),
        (IList one, IList other) => one.GetType() == other.GetType() && HaveSameItems(one, other),
        _ => Equals(got, expected),
    };

    private static bool HaveSameItems(ICollection got, ICollection expected) =>
        got.Count == expected.Count && got.Cast<object>().Zip(expected.Cast<object>(), AreSame).All(isSame => isSame);

    private static List<object> List(params object[] items) => [.. items];

    private static Dictionary<object, object> Map(params (object Key, object Value)[] pairs) => pairs.ToDictionary(pair => pair.Key, pair => pair.Value);

    private static MemoryStream Pattern(int length) => new(Enumerable.Range(0, length).Select(i => (byte)(i % Period)).ToArray());

    private static int Number(string digits) => int.Parse(digits, CultureInfo.InvariantCulture);

    private static string Word(bool truth) => truth ? "true" : "false";

    private static string Text(string hex) => Encoding.UTF8.GetString(Convert.FromHexString(hex));

    private static string Hex(string text) => text.Length == 0 ? "-" : Convert.ToHexString(Encoding.UTF8.GetBytes(text)).ToLowerInvariant();

    private sealed class AbandonedException : Exception;
}
