// The page of test_round_trips.py: RoundTrips ADDRESS. It is compiled with the interfaces that zhit writes for c/round_trips.cpp.
using System;
using System.IO;
using System.Threading;
using System.Threading.Tasks;

await using (var hit = new Zhit(args[0]))
{
    await hit.CheckAsync<Shop.IShop>();
    var shop = hit.As<Shop.IShop>();
    var rows = await shop.MakeRowsAsync(0, 40);
    for (var seed = 0; seed < 40; seed++)
    {
        Console.Write(await shop.CompareAsync(seed, await shop.MakeAsync(seed)) + await shop.CompareAsync(seed, rows[seed]));
        Console.Write(hit.Call<string>("compare", seed, hit.Call("make", seed)));
    }

    Console.WriteLine(await shop.ModeAsync(Shop.Mode.All & ~Shop.Mode.Write));
    Console.WriteLine(await Outcome(() => hit.As<ISwapped>().Mode(Swapped.All & ~Swapped.Write)));
    var visitor = new Visitor(100, 5);
    Console.WriteLine($"{await Outcome(() => shop.RefuseAsync(visitor))} {visitor.Left} {await shop.ModeAsync(Shop.Mode.Read)}");
}

await using (var hit = new Zhit(args[0], timeout: "300ms"))
{
    Console.WriteLine(await Outcome(() => hit.CallAsync("refuse", new Visitor(10, -1))));
    Console.WriteLine(await Outcome(() => hit.CallAsync("mode", 1)));
}

await using (var hit = new Zhit(args[0], timeout: "300ms") { WaitForStreams = false })
{
    Console.WriteLine(await Outcome(() => Task.FromResult(hit.Call("refuse", new Visitor(Timeout.Infinite, -1)))));
}

static async Task<string> Outcome(Func<Task> call)
{
    try
    {
        await call();
        return "no error";
    }
    catch (Exception error)
    {
        return error.GetType().Name;
    }
}

[Flags] enum Swapped : long { Write = 1, Read = 2, All = 0xffffffff }
interface ISwapped { Task<long> Mode(Swapped mode); }

class Visitor(int pause, int count) : MemoryStream
{
    public int Left = count;

    public override int Read(byte[] buffer, int offset, int room)
    {
        Thread.Sleep(pause);
        var size = Left == 0 ? 0 : 1;
        Left -= size;
        return size;
    }
}
