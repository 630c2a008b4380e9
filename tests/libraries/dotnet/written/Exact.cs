// The page of test_exact.py: Exact ADDRESS.

using System;
using System.Collections.Generic;
using System.IO;
using System.Linq;
using System.Linq.Expressions;
using System.Text.Json;
using System.Threading.Tasks;
using Py;

await using var python = new Zhit(args[0]);
await using var native = new Zhit(args[0], pool: "c");
var store = python.As<IStore>();
var shop = native.As<Cpp.IShop>();

TypedCallsTakeResults();
SetsTakeNoResultsThatMayBeEqual();
RecordsTakeResultsOnlyIfTheyStoreThem();
ConversionsAreNamed();
PlaceholdersAreNoJson();
await EditedRecordsDropCachedValues();
await NamesKeepTheirSpelling();
await RecordsKeepTheirSubclass();
await FlagsKeepTheirMeaning();
Console.WriteLine("done");

// These calls spell out their optional arguments, as expressions must before C# 14.
void TypedCallsTakeResults()
{
    var (line, count, nested) = new Zhit(args[0]).Later(server =>
    {
        var root = server.As<IStore>();
        var order = root.Call(s => s.OrderAsync(default));
        var count = root.Call(s => s.CartAsync(default)).Call(c => c.CountAsync(order.Value, default));
        var prices = Enumerable.Repeat(order, 2).ToList();
        return (
            root.Call(s => s.BookAsync(new Line(order.Value, new List<Item> { new Item(count.Value), new Item(5) }), null, default)),
            count,
            root.Call(s => s.ShowAsync(Tuple.Create(new Dictionary<string, long> { { "a", order.Value } }, Zhit.Placeholder.Pass<long[]>(prices)), default)));
    });
    Equal((line.Value, count.Value, nested.Value), ("Line(order=7, items=[Item(price=21), Item(price=5)]) none", 21, "({'a': 7}, [7, 7])"));
    Equal(new Zhit(args[0]).Later(server => server.As<IStore>().Call(s => s.ShowAsync(count.Value + 1, default))).Value, "22");

    var (sum, moved) = new Zhit(args[0], pool: "c").Later(server =>
    {
        var root = server.As<Cpp.IShop>();
        var size = root.Call(s => s.CartAsync(default)).Call(c => c.PackAsync(Cpp.Size.Large, default));
        return (root.Call(s => s.AddAsync(new[] { new Cpp.Line(size.Value, 2) }, default)), root.Call(s => s.MovedAsync(2, default)));
    });
    Equal(sum.Value, 14);
    Fails<InvalidCastException>("the flag read is 2", () => Task.FromResult(moved.Value)).Wait();
}

// Shows an argument that is built from the placeholder of 7.
string Show(Func<Zhit.Placeholder<long>, Expression<Func<IStore, Task<string>>>> call) =>
    new Zhit(args[0]).Later(server => server.As<IStore>().Call(call(server.As<IStore>().Call(s => s.OrderAsync(default))))).Value;

void Refuses(string text, Func<Zhit.Placeholder<long>, Expression<Func<IStore, Task<string>>>> call) =>
    Fails<InvalidOperationException>(text, () => Task.FromResult(Show(call))).Wait();

void SetsTakeNoResultsThatMayBeEqual()
{
    Refuses("into a set", o => s => s.ShowAsync(new HashSet<long> { o.Value, 7 }, default));
    Refuses("several keys", o => s => s.ShowAsync(new Dictionary<long, int> { { o.Value, 1 }, { 7, 2 } }, default));
    Equal(Show(o => s => s.ShowAsync(new HashSet<long> { o.Value }, default)), "[7]");
    Equal(Show(o => s => s.ShowAsync(Zhit.Placeholder.Pass<HashSet<long>>(new[] { o.Value, 8 }), default)), "[7, 8]");
    var known = new Zhit(args[0]).Later(server => server.Call("order")).As<long>();
    Equal(Show(o => s => s.ShowAsync(new HashSet<long> { known.Value, 7 }, default)), "[7]");
    Equal(Show(o => s => s.ShowAsync(new Dictionary<long, long> { { known.Value, o.Value }, { 8, 2 } }, default)), "{7: 7, 8: 2}");
}

void RecordsTakeResultsOnlyIfTheyStoreThem()
{
    Refuses("into Cents: ", o => s => s.ShowAsync(new Cents(o.Value), default));
    Refuses("into Scaled: ", o => s => s.ShowAsync(new Scaled { Amount = o.Value }, default));
    Refuses("into Derived: ", o => s => s.ShowAsync(new Derived { Amount = o.Value }, default));
    Equal(Show(o => s => s.ShowAsync(new { Id = o.Value }, default)), "{'id': 7}");
    Equal(Show(o => s => s.ShowAsync(new Swapped(o.Value, 1), default)), "{'left': 1, 'right': 7}");
    Equal(Show(o => s => s.ShowAsync(new Settable { Id = o.Value }, default)), "{'id': 7, 'note': 'none'}");
    Equal(Show(o => s => s.ShowAsync(new item(1, 2, 3, 4, o.Value), default)), "item(x=1, get_X=2, getX=3, event=4, Event=7)");
    var known = new Zhit(args[0]).Later(server => server.Call("order")).As<long>();
    Equal(Show(o => s => s.ShowAsync(new Cents(known.Value), default)), "{'amount': 700}");
}

void ConversionsAreNamed()
{
    Refuses("from Int64 to Double", o => s => s.ShowAsync(new List<double> { o.Value }, default));
    Equal(Show(o => s => s.ShowAsync(new List<double> { o.As<double>().Value }, default)), "[7]");
}

async Task EditedRecordsDropCachedValues()
{
    var line = await store.LineAsync();
    Equal((await store.ChargeAsync(line), await store.ChargeAsync(line with { Items = new() { new Item(100) } })), (-1, -1));
    Equal(await store.ChargeAsync(line with { Order = 5 }), 500);
    line.Items.Add(new Item(1));
    Equal(await store.ChargeAsync(line), 101);
    line.Items.Clear();
    line.Items.Add((await store.ItemsAsync())[1]); // It equals the original item, but has a discount.
    Equal(await store.ChargeAsync(line), 70);
}

void PlaceholdersAreNoJson()
{
    var order = new Zhit(args[0]).Later(server =>
    {
        var typed = server.As<IStore>().Call(s => s.OrderAsync(default));
        foreach (var one in new[] { typed, server.Call("order") })
        {
            Fails<InvalidOperationException>("has not run yet", () => Task.FromResult(JsonSerializer.Serialize<object>(new[] { one }))).Wait();
        }

        return typed;
    });
    Equal(JsonSerializer.Serialize(order), "{\"Value\":7}");
}

async Task NamesKeepTheirSpelling()
{
    await python.CheckAsync<IFitting>();
    foreach (var (size, name) in new[] { (Size.Mb, "Mb"), (Size.MB, "MB"), (Size.Mb2, "Mb2"), (Size.@class, "class"), (Size.KiloByte, "kilo_byte") })
    {
        Equal(((await store.ShowAsync(size)).Split('.', ':')[1], await store.SizeAsync(size)), (name, size));
    }

    var fields = await store.EchoAsync(new item(1, 2, 3, @event: 4, Event: 5));
    Equal(await store.ShowAsync(fields), "item(x=1, get_X=2, getX=3, event=4, Event=5)");
    Equal(await store.get_valueAsync() + await store.getValueAsync(MB: 2, mb: 1), "get_value1 2");
    Equal((await store.Run2Async(), await store.RunAsyncAsync()), ("Run", "RunAsync"));
}

async Task RecordsKeepTheirSubclass()
{
    Equal(await store.ShowAsync(await store.ItemsAsync()), "[Item(price=1), Offer(price=100, discount=30), Gift(price=2)]");
    var offer = (await store.ItemsAsync())[1];
    Equal((await store.ShowAsync(offer with { Price = 90 }), offer), ("Offer(price=90, discount=30)", new Item(100)));
    Equal(await store.ShowAsync(await store.RowAsync()), "{'id': 1, 'more': 2}");
}

async Task FlagsKeepTheirMeaning()
{
    Equal((await store.RightsAsync(0), await store.RightsAsync(3), await store.RightsAsync(5)), ((Right)0, Right.Read | Right.Write, (Right)5));
    Equal((await store.RightsAsync(4), await store.RightsAsync(7), await store.ShowAsync(Right.All)), ((Right)4, (Right)7, "<Right.READ|WRITE: 3>"));
    Equal(await store.ShowAsync(await store.RightsAsync(5)), "<Right.READ|DELETE: 5>");
    await Fails<InvalidCastException>("the flag READ is 2", () => store.MovedAsync(6));
    await Fails<InvalidCastException>("the flag LIST is 1", () => store.MovedAsync(1));
    await Fails<Zhit.Raised>("READ", () => store.ShowAsync(Moved.Read | Moved.Write));

    await Fails<InvalidCastException>("the flag read is 2", () => shop.MovedAsync(6));
    await Fails<InvalidCastException>("the flag list is 1", () => shop.MovedAsync(1));
    await Fails<InvalidCastException>("the flag read is 2", async () => await shop.AllMovedAsync().GetAsyncEnumerator().MoveNextAndRead());
    Equal(await shop.BitsAsync(Cpp.Moved.Read | Cpp.Moved.Write), 6);
    Equal(native.Call<(Renamed, object)>("twoMoved", 3), (Renamed.Browse | Renamed.Read, 3L));
}

static void Equal<T>(T got, T expected)
{
    if (!Equals(got, expected))
    {
        throw new InvalidDataException($"expected {expected}, got {got}");
    }
}

static async Task Fails<T>(string text, Func<Task> action)
    where T : Exception
{
    try
    {
        await action();
    }
    catch (T error) when (error.Message.Contains(text))
    {
        return;
    }

    throw new InvalidDataException("expected " + text);
}

internal sealed record Cents(long Amount)
{
    public long Amount { get; } = Amount * 100;
}

internal sealed class Scaled
{
    private long _amount;

    public long Amount { get => _amount; set => _amount = value * 100; }
}

internal sealed class Derived
{
    public long Amount { get; set; }
    public long Twice { get => 2 * Amount; set => Amount = value / 2; }
}

internal sealed class Swapped
{
    public Swapped(long left, long right)
    {
        RecordHit(1000); // Tools for code coverage insert such calls.
        Left = right;
        Right = left;
    }

    public long Left { get; private set; }
    public long Right { get; }

    private static void RecordHit(int line) { }
}

internal sealed class Settable
{
    public long Id { get; set; }
    public string Note { get; set; } = "none";
}

[Flags]
internal enum Renamed { Browse = 1, Read = 2 }

[Zhit.Annotated]
internal interface IFitting
{
    Size Size(Size size);
    item Echo(item value);
    string getValue(int mb, int MB);
}

internal static class Loops
{
    public static async Task<T> MoveNextAndRead<T>(this IAsyncEnumerator<T> loop) => await loop.MoveNextAsync() ? loop.Current : default;
}
