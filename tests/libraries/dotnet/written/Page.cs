// The page of test_written.py: Page ADDRESS.

using System;
using System.Collections.Generic;
using System.IO;
using System.Threading;
using System.Threading.Tasks;
using Cpp;

await using var native = new Zhit(args[0], pool: "c", wait: TimeSpan.MaxValue, timeout: Timeout.InfiniteTimeSpan, deadline: TimeSpan.MaxValue);
await using var python = new Zhit(args[0], pool: "python", ttl: TimeSpan.MaxValue, timeout: TimeSpan.MaxValue);
var classes = native.As<IClasses>();
var shop = python.As<Py.IShop>();

await CallWithEnumCountsAsOneRequest();
await EnumsTravelByName();
await WrittenInterfacesCallCpp();
await WrittenInterfacesCallPython();
await BodiesRun();
await CheckComparesHandWrittenInterfaces();
await OnlyALostBatchEndsAGenerator();
await Fails<Zhit.Raised>("Dispose", () => shop.ShapesAsync(10001));
await Fails<Zhit.Raised>("Dispose", async () => await Join((await classes.NumbersAsync(10001)).CursorsAsync()));
Console.WriteLine("done");

async Task EnumsTravelByName()
{
    var enums = native.As<IEnums>();
    Equal((enums.Op(Swapped.Or), native.Call<Swapped>("op", "and")), ("or", Swapped.Both));
    Equal((enums.Mode(Access.Write), enums.Mode(Access.All), enums.Mode(Access.None)), (4, 5, 0));
    Equal(enums.Both(Swapped.Xor).Call<int>("get"), 2);
    var entry = enums.Entry(new { Op = Swapped.Or, Code = "", Sizes = new[] { Swapped.Both, Swapped.Xor }, Key = new byte[1] });
    Equal((entry.Op, entry.Sizes[0], entry.Sizes[1]), (Op.Or, (short)1, (short)2));
    Equal(enums.Op(new Zhit.Named("op", Swapped.Both)), "and");
    Equal((python.Call("show", Swapped.Xor), native.Call<int>("mode", Access.Write)), ("2", 4));
    await Fails<ArgumentException>("no member like Sunday", () => Task.FromResult(enums.Op(DayOfWeek.Sunday)));

    // A newer server may have this member, so the next call begins with the signatures. The pool's only slot is taken.
    await using var next = new Zhit(args[0], pool: "c", wait: "1ms");
    await Fails<Zhit.Busy>("", () => Task.FromResult(next.As<IEnums>().Op(DayOfWeek.Sunday)));
}

async Task CallWithEnumCountsAsOneRequest()
{
    await using var first = new Zhit(args[0], pool: "python");
    var lost = await Fails<Zhit.Lost>("", () => first.CallAsync("crash", Swapped.Xor));
    Equal((lost.Answered, lost.MayHaveRun), (0, 1));
}

async Task WrittenInterfacesCallCpp()
{
    await native.CheckAsync<IClasses>();
    using var both = await classes.BothAsync();
    Equal((await both.TimesAsync(3), await classes.RightOfAsync(both), await both.KindAsync()), (6, 2, "right"));
    Equal(await Zhit.As<IBoth>(await classes.HiddenAsync()).GetAsync(), 8);
    Equal((await classes.ModeAsync(), await classes.PairAsync((2, "b"))), (Mode.Read | Mode.Write, (2, "b")));
    Equal((await classes.TuplesAsync([(Op.Or, null, "x")]))[0], (Op.Or, null, "x"));
    Equal(await classes.SecondsAsync(TimeSpan.FromDays(2)), TimeSpan.FromDays(2));
    Equal(await classes.DateAsync(DateTimeOffset.UnixEpoch), (DateTimeOffset.UnixEpoch, 0));
    Equal((await classes.RawAsync([255]))[0], 255);
    var output = new MemoryStream();
    await classes.CountAsync(Stream.Null, new Zhit.Into(output));
    Equal(output.Length > 70000, true);
    var values = (await classes.NumbersAsync(3)).ValuesAsync();
    Equal(await Join(values) + await Join(values), "012012");
    Equal((await Fails<Zhit.Raised>("", () => classes.FailAsync(1))).Name, ClassesErrors.NotFound);
}

async Task WrittenInterfacesCallPython()
{
    await python.CheckAsync<Py.IShop>();
    var task = await shop.EchoAsync(new Py.Task(Py.Color.DarkRed, [new(0.5, 3)], null));
    Equal((task.Color, task.Spans[0], task.Größe), (Py.Color.DarkRed, new Py.Span(0.5, 3), 11));
    Equal(await shop.ExtendAsync(new()) is { Next.Next: null }, true);
    Equal(await shop.InvertAsync(Py.Right.Read), Py.Right.Write);
    Equal(await shop.JoinAsync("!", last: [1]), "secret![1]");
    Equal(await shop.WhenAsync(new(2020, 1, 1), new(3, 4)), (new DateOnly(2020, 1, 2), new TimeOnly(3, 4)));
    Equal(await shop.ShowAsync("a") + await shop.ShowAsyncAsync(), "'a'other");
    Equal(await (await shop.CircleAsync()).SizeAsync(4), 8);
    Equal(await Join(shop.CountAsync(3)), "012");
    await Fails<OperationCanceledException>("", () => Join(shop.CountAsync(3, new CancellationToken(true))));
}

async Task BodiesRun()
{
    var loose = python.As<ILoose>();
    Equal(loose.Show() + loose.Twice(4) + await Join(loose.Count(2)), "300(4, 4)01");
    await python.CheckAsync<IOverriding>();
    var derived = python.As<IOverriding>();
    Equal(derived.Show(1) + derived.Show() + derived.Twice(4) + await Join(derived.Count(2)), "<1><300>(4, 0)01");
    Equal(python.As<IOverridingAgain>().Show(), "[300]");
    var circle = python.Call<IQuiet>("circle");
    Equal(circle.Size(1), 2);
    circle.Dispose();
    await Fails<ObjectDisposedException>("", () => Task.FromResult(circle.Size(1)));
}

async Task CheckComparesHandWrittenInterfaces()
{
    await native.CheckAsync<IFitting>();
    await python.CheckAsync<ILoose>();
    await python.CheckAsync<IPairs>();
    Equal(string.Concat(python.As<IPairs>().Show(new Dictionary<string, int> { ["a"] = 1 })), "{'a': 1}");
    await Differs<IStrict>(python, "ILoose.Show, parameter value: it is Int32, but the server has text");
    await Differs<IWrong>(
        native,
        "Swapped.Xor: the server's Op has only and, or",
        "Short: it lacks the member or of Op",
        "Access.Write: it is 1, but the server has 4",
        "Access.Read: it is 2, but the server has 1",
        "IWrong.Seconds, result: it is Int32, but the server has timedelta");
    await Differs<IHopeless>(
        python,
        "IHopeless.Show, parameter value: the client cannot send Uri",
        "IHopeless.Circle, result: the client cannot receive Stream",
        "IHopeless.Stall: a call takes only one CancellationToken",
        "IHopeless.Count: it uses a Span or another ref struct; use an array or Memory");
}

async Task OnlyALostBatchEndsAGenerator()
{
    using var cancel = new CancellationTokenSource();
    var generator = python.Call<Zhit.Generator>("stall");
    await Fails<OperationCanceledException>("", () => generator.MoveNextAsync(new CancellationToken(true)));
    var step = generator.MoveNextAsync(cancel.Token);
    SpinWait.SpinUntil(() => File.Exists("stalls") || step.IsCompleted);
    cancel.Cancel();
    await Fails<OperationCanceledException>("", () => step);
    await generator.MoveNextAsync();

    generator = native.Call<Zhit.Handle>("numbers", 1).Call<Zhit.Generator>("cursors", "0");
    await Fails<Zhit.Raised>("Missing", () => generator.MoveNextAsync());
    await Fails<InvalidOperationException>("items may be missing", () => generator.MoveNextAsync());
}

static async Task Differs<T>(Zhit hit, params string[] lines)
    where T : class
{
    Equal(string.Join('\n', (await Fails<Zhit.Mismatch>("", () => hit.CheckAsync<T>())).Differences), string.Join('\n', lines));
}

static async Task<string> Join<T>(IAsyncEnumerable<T> items)
{
    var all = new List<T>();
    await foreach (var item in items)
    {
        all.Add(item);
    }

    return string.Concat(all);
}

static void Equal<T>(T got, T expected)
{
    if (!Equals(got, expected))
    {
        throw new InvalidDataException($"expected {expected}, got {got}");
    }
}

static async Task<T> Fails<T>(string text, Func<Task> action)
    where T : Exception
{
    try
    {
        await action();
    }
    catch (T error) when (error.Message.Contains(text))
    {
        return error;
    }

    throw new InvalidDataException("expected " + typeof(T));
}

internal enum Swapped { Or, [Zhit.ServerName("and")] Both, Xor }

internal enum Short { And }

[Flags]
internal enum Access { None, Write, Read, All }

internal interface IEnums
{
    string Op(object op);
    int Mode(Access mode);
    Zhit.Handle Both(Swapped number);
    Entry Entry(object entry);
}

internal interface IFitting
{
    string Text(byte[] text);
    int RightOf(IBoth right);
    int Mode(Access mode);
}

internal interface IWrong
{
    Short Op(Swapped op);
    Access Mode();
    int Seconds(double time);
}

internal interface ILoose
{
    string Show(int value);
    string Show() => Show(300);
    (T, T) Twice<T>(T value) => (value, value);
    IAsyncEnumerable<int> Count(int end);
}

[Zhit.Annotated]
internal interface IStrict : ILoose;

internal interface IOverriding : ILoose
{
    string ILoose.Show(int value) => $"<{value}>";
    (TItem, TItem) ILoose.Twice<TItem>(TItem value) => (value, default);
}

internal interface IOverridingAgain : IOverriding
{
    string ILoose.Show(int value) => $"[{value}]";
}

internal interface IQuiet : IDisposable
{
    int Size(int factor);
    void IDisposable.Dispose() { }
}

internal interface IPairs
{
    IEnumerable<char> Show(IEnumerable<KeyValuePair<string, int>> value);
}

internal interface IHopeless
{
    void Show(Uri value);
    Stream Circle();
    void Stall(CancellationToken one, CancellationToken other);
    void Count(ReadOnlySpan<byte> end);
}
