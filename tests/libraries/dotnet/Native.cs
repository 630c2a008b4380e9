// The page of test_native.py: Native ADDRESS.

using System;
using System.Collections.Generic;
using System.Linq;
using System.Threading;
using System.Threading.Tasks;

internal static class Native
{
    internal interface IPage : IAsyncDisposable
    {
        Task<List<Word>> Words(CancellationToken token = default);
    }

    internal interface ILibrary
    {
        Task<IPage> Typeset(params Word[] words);
        Task<Dictionary<string, float[]>> Channels(IReadOnlyDictionary<string, float[]> samples);
        Task<byte[]> Pixels(Memory<byte> values);
        Task<int?> FirstOfAsync(int? a = null, int? b = null);
        (int, int?) Maybe();
        ValueTask Rest();
        Task<Zhit.Handle> Fuse();
    }

    internal interface IWrongPage
    {
        string[] Words();
    }

    internal interface IWrong
    {
        IWrongPage Typeset(WrongWord[] words);
        Dictionary<string, int[]> Channels(float[] samples);
        int FirstOf(int a);
        (int, int) Maybe();
        int Rest();
    }

    private static async Task Main(string[] words)
    {
        await using var hit = new Zhit(words[0]);
        var library = hit.As<ILibrary>();
        await using (var page = await library.Typeset(new Word("a", [0.5, 2], 12), new Word("b", [3, 4], null)))
        {
            Console.WriteLine(string.Join(' ', (await page.Words()).Select(word => (word.Text, word.Box[0], word.FontSize))));
        }

        Console.WriteLine(string.Join(' ', (await library.Channels(new Dictionary<string, float[]> { ["left"] = [1.5f, 0.1f] }))["left"]));
        Console.WriteLine(string.Join(' ', await library.Pixels(new byte[] { 0, 255 })));
        Console.WriteLine((await library.FirstOfAsync(b: 2), await library.FirstOfAsync()));
        await library.Rest();
        await hit.CheckAsync<ILibrary>();
        try
        {
            await hit.CheckAsync<IWrong>();
        }
        catch (Zhit.Mismatch error)
        {
            Console.WriteLine(error.Message);
        }

        await ReadBatches(hit);
        ConvertValues(hit);
        await library.Fuse();
        try
        {
            await hit.CloseAsync();
        }
        catch (Zhit.Lost)
        {
            Console.WriteLine("close has waited");
        }
    }

    private static async Task ReadBatches(Zhit hit)
    {
        var tokens = hit.Call<Zhit.Generator>("tokens", 100);
        await tokens.MoveNextAsync();
        var (_, first) = Zhit.As<(int, Zhit.Handle)>(tokens.Current);
        var ahead = hit.Call<int>("alive");
        tokens.Dispose();
        Console.WriteLine((ahead, hit.Call<int>("alive"), first.Call<int>("number")));
        foreach (var count in (int[])[0, 16, 100])
        {
            var numbers = hit.Call<Zhit.Generator>("tokens", count).Items<(int Number, Zhit.Handle)>().Select(item => item.Number);
            Console.WriteLine((count, numbers.SequenceEqual(Enumerable.Range(0, count))));
        }

        try
        {
            hit.Call("tokens", 1, new Zhit.Into(System.IO.Stream.Null));
        }
        catch (NotSupportedException error)
        {
            Console.WriteLine(error.Message);
        }
    }

    private static void ConvertValues(Zhit hit)
    {
        var (time, span) = hit.Call<(DateTimeOffset, TimeSpan)>("later", DateTimeOffset.UnixEpoch, TimeSpan.FromSeconds(-1.5));
        Console.WriteLine((time.ToUnixTimeMilliseconds(), span, hit.Call<Weight>("weight", Weight.SemiBold)));
        try
        {
            hit.Call<DayOfWeek>("weight", "thin");
        }
        catch (InvalidCastException error)
        {
            Console.WriteLine(error.Message);
        }
    }

    internal enum Weight
    {
        Thin,
        SemiBold,
    }

    internal sealed record Word(string Text, double[] Box, int? FontSize);

    internal sealed record WrongWord(int Text, string Colour);
}
