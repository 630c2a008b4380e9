// The scenarios of test_results.py: Results SCENARIO ADDRESS. It also runs on mono.

using System;
using System.Collections.Generic;
using System.Collections.ObjectModel;
using System.Linq;
using System.Threading.Tasks;

internal static class Results
{
    private const int HotRows = 3000; // The client compiles the code for this many records.

    internal interface ICrossed
    {
        int Subtract(int right, int left);
    }

    private static void Main(string[] words)
    {
        using (var hit = new Zhit(words[1]))
        {
            var scenarios = new Action<Zhit>[] { Collections, Queues, Loops, Floats, Crossed };
            scenarios.Single(one => one.Method.Name == words[0])(hit);
        }
    }

    private static void Collections(Zhit hit)
    {
        var note = new Note { Text = "tea", Tags = { "shop" }, Counts = { { "Cups", 2 } }, Steps = { 1 } };
        Console.WriteLine(hit.Call<string>("keys", note));
        var partial = new Dictionary<string, object> { { "text", "milk" }, { "sizes", new List<int> { 4 } }, { "words", new List<string> { "x" } } };
        foreach (var count in new[] { 1, HotRows })
        {
            Console.WriteLine(hit.Call<Note[]>("repeat", note, count).Last());
            Console.WriteLine(hit.Call<Note[]>("repeat", partial, count).Last());
            Console.WriteLine(hit.Call<Box[]>("repeat", partial, count).Last().Sizes.Single());
        }

        var pair = hit.Call<Pair>("repeat", 5, 2);
        Console.WriteLine(pair.Left + pair.Right + pair.Remarks.Count);
    }

    private static void Queues(Zhit hit)
    {
        var line = new Line();
        line.Waiting.Enqueue("ann");
        foreach (var count in new[] { 1, HotRows })
        {
            Console.WriteLine(string.Join(" ", hit.Call<Line[]>("repeat", line, count).Last().Waiting));
        }

        Console.WriteLine(Fails<InvalidCastException>(() => hit.Call<Stack<int>>("repeat", 1, 2).Count).Message.Split(';').Last());
    }

    private static void Loops(Zhit hit)
    {
        var rows = hit.Call<IEnumerable<int>>("rows");
        Console.WriteLine(rows.Sum());
        Console.WriteLine(Fails<InvalidOperationException>(() => rows.Sum()).Message);
#if NET
        var generator = hit.Call<Zhit.Generator>("rows");
        Console.WriteLine(generator.ItemsAsync<int>().ToBlockingEnumerable().Sum());
        Console.WriteLine(Fails<InvalidOperationException>(() => generator.ItemsAsync<int>().ToBlockingEnumerable().Sum()).Message);
#endif
    }

    private static void Floats(Zhit hit)
    {
        var drawn = hit.Call<Tuple<double[], byte[]>>("floats");
        var wrong = drawn.Item1.Where((one, i) => BitConverter.DoubleToInt64Bits(one) != BitConverter.ToInt64(drawn.Item2, sizeof(double) * i));
        Console.WriteLine(wrong.Count() + " of " + drawn.Item1.Length + " differ");
    }

    private static void Crossed(Zhit hit)
    {
        Console.WriteLine(Fails<Zhit.Mismatch>(() => hit.As<ICrossed>().Subtract(1, 2)).Differences.Count);
    }

    private static T Fails<T>(Func<int> call)
        where T : Exception
    {
        int result;
        try
        {
            result = call();
        }
        catch (T error)
        {
            return error;
        }

        throw new InvalidOperationException("expected " + typeof(T) + ", got " + result);
    }

    internal struct Box
    {
        public IReadOnlyList<int> Sizes { get; }
    }

    internal sealed class Note
    {
        public string Text { get; set; }

        public List<string> Tags { get; } = new List<string> { "new" };

        public Dictionary<string, int> Counts { get; } = new Dictionary<string, int>(StringComparer.OrdinalIgnoreCase);

        public Collection<int> Steps { get; } = new Collection<int>();

        public int[] Sizes { get; } = { 3 };

        public string[] Words => Text.Split(' ');

        public Guid Id { get; } = Guid.NewGuid();

        public override string ToString() =>
            $"{Words[0]} [{string.Join(" ", Tags)}] {Counts.ContainsKey("CUPS")} [{string.Join(" ", Steps)}] {Sizes.Single()}";
    }

    internal sealed class Line
    {
        public Queue<string> Waiting { get; } = new Queue<string>(Enumerable.Repeat("first", 1));
    }

    internal sealed class Pair
    {
        public Pair(int left, int right)
        {
            Left = left;
            Right = right;
        }

        public int Left { get; }

        public int Right { get; }

        public List<string> Remarks { get; } = new List<string>();
    }
}
