// The scenarios of test_later.py: Later SCENARIO MODE ADDRESS

using System;
using System.Collections.Generic;
using System.IO;
using System.Linq;
using System.Threading;
using System.Threading.Tasks;

internal static class Later
{
    private static readonly double[] OneAndTwo = { 1, 2 };
    private static string _address;
    private static bool _isAsync;

    internal enum Size
    {
        Large,
        Small,
    }

    internal interface IShop
    {
        Task<ICart> Cart();

        double Total(ICart cart);

        Task<double> Sum(double[] numbers);

        void Note(string text);

        Task Unknown();
    }

    internal interface ICart
    {
        Task<double> Put(int count, double price);
    }

    private static void Main(string[] words)
    {
        _isAsync = words[1] == "async";
        _address = words[2];
        switch (words[0])
        {
            case "results":
                Results();
                break;
            case "arguments":
                Arguments();
                break;
            case "enums":
                Enums();
                break;
            case "factory":
                Report(() => Run(new Zhit(_address), server => server.As<IShop>().Call(s => s.Cart()), "key"));
                Report(() => Run(new Zhit(_address), server => server.Call("cart"), "key"));
                break;
            case "cancel":
                Cancel();
                break;
            case "repeat":
                Repeat();
                break;
            case "three":
                RunThree(words.Length > 3);
                break;
            case "refusals":
                Refusals();
                break;
            default:
                Interrupt(words[0], words.Skip(3).ToArray<object>(), words[0] == "stall" ? "2s" : null);
                break;
        }
    }

    private static T Run<T>(Zhit hit, Func<Zhit.Placeholder, T> block, params object[] arguments)
    {
        return _isAsync ? hit.LaterAsync(block, arguments).GetAwaiter().GetResult() : hit.Later(block, arguments);
    }

    private static void Results()
    {
        var results = Run(new Zhit(_address), shop =>
        {
            var cart = shop.Call("cart");
            cart.Call("put", 4, 0.25);
            var second = cart.Call("put", new Zhit.Named("price", 1.5), new Zhit.Named("count", 2));
            var numbers = Enumerable.Repeat(1.0, 100000).ToArray();
            var floats = Enumerable.Repeat(1f, 5000).ToArray();
            var list = new List<double>(numbers);
            var marker = new Zhit.Marker("ndarray", numbers, new Dictionary<string, object> { { "dtype", "<f8" }, { "shape", new List<object> { 100000 } } });
            var all = new[]
            {
                second, shop.Call("total", cart), shop.Call("sum", numbers), shop.Call("sum", floats), shop.Call("sum", list), shop.Call("sum", marker),
            };
            numbers[0] = list[0] = floats[0] = 7;
            return Tuple.Create(all, shop.Call("twice", numbers), shop.Call("twice", OneAndTwo));
        });
        Console.WriteLine(string.Join(" ", results.Item1.Select(one => one.Get<double>())));
        Console.WriteLine(results.Item2.Get<double[]>().Sum() + " " + results.Item2.Get<List<double>>()[0] + " " + results.Item3.Get<double[]>()[1]);
        Console.WriteLine(File.ReadAllText("log").Trim());
    }

    private static void Arguments()
    {
        var results = Run(new Zhit(_address), server =>
        {
            var shop = server.As<IShop>();
            var cart = shop.Call(s => s.Cart());
            var first = cart.Call(c => c.Put(4, 0.5));
            var second = cart.Call("put", 3, new Zhit.Named("price", first));
            shop.Call(s => s.Note("typed"));
            var numbers = new double[] { 1, 2 };
            var copied = shop.Call(s => s.Sum(numbers));
            numbers[0] = 7;
            return new[]
            {
                server.Call("sum", new List<object> { first, second, 0.5 }),
                shop.Call(s => s.Sum(new[] { first.Value, (double)second.Value, shop.Call(t => t.Total(cart.Value)).Value })),
                server.Call("sum", server.Call("twice", OneAndTwo)),
                copied,
            };
        });
        Console.WriteLine(string.Join(" ", results.Select(one => one.Value)) + ", " + results[0]);
        Report(() => Run(new Zhit(_address), server => server.As<IShop>().Call(s => s.Unknown())));
        Report(() => Run(new Zhit(_address), server => server.Call("note", "unsent").Get()));
    }

    private static void Enums()
    {
        for (var i = 0; i < 2; i++)
        {
            Console.WriteLine(Run(new Zhit(_address), shop => shop.Call("cart").Call("pack", Size.Large)).Get());
        }
    }

    // Cancels a block once a line of the input says that it runs.
    private static void Cancel()
    {
        using (var source = new CancellationTokenSource())
        {
            var canceller = Task.Run(() =>
            {
                Console.ReadLine();
                source.Cancel();
            });
            Interrupt("stall", new object[] { source.Token }, null);
            canceller.Wait();
        }
    }

    // Runs a Hit for each line of the input.
    private static void Repeat()
    {
        while (Console.ReadLine() != null)
        {
            using (var hit = new Zhit(_address) { KeepConnection = true })
            {
                Console.WriteLine(Run(hit, shop => shop.Call("cart").Call("put", 4, 0.5)).Get());
            }
        }
    }

    private static void RunThree(bool canCancel)
    {
        using (var source = new CancellationTokenSource())
        {
            for (var i = 0; i < 3; i++)
            {
                var hit = new Zhit(_address) { KeepConnection = true };
                Console.WriteLine(Run(hit, shop => shop.Call("cart").Call("put", 4, 0.5), canCancel ? source.Token : CancellationToken.None).Get());
            }
        }
    }

    // Calls the method between two others.
    private static void Interrupt(string method, object[] arguments, string timeout)
    {
        var calls = new List<Zhit.Placeholder>();
        var hit = new Zhit(_address, timeout: timeout);
        Report(() => Run(hit, shop =>
        {
            calls.AddRange(new[] { shop.Call("note", "before"), shop.Call(method), shop.Call("note", "after") });
            return 0;
        }, arguments));
        calls.ForEach(call => Report(() => call.Get()));
    }

    // Nothing listens at the address, so an attempt to send throws an IOException.
    private static void Refusals()
    {
        Zhit.Placeholder escaped = null;
        Action<Zhit.Placeholder> forgotten = async shop => await Task.Yield();
        Report(() => new Zhit(_address).Later(forgotten));
        Report(() => new Zhit(_address).LaterAsync(forgotten));
        Report(() => Run(new Zhit(_address), async shop => await Task.Yield()));
        Report(() => Run(new Zhit(_address), shop => Task.Delay(1)));
        Report(() => Run(new Zhit(_address), shop => shop.Call("read", new MemoryStream())));
        Report(() => Run(new Zhit(_address), shop => shop.Call("write", new Zhit.Into(Stream.Null))));
        Report(() => Run(new Zhit(_address), shop => shop.Call("work", new Progress<Zhit.Progress>())));
        Report(() => Run(new Zhit(_address), shop => shop.Call("work", new CancellationToken(true))));
        Report(() => Run(new Zhit(_address), shop => shop.Call("total", shop)));
        Report(() => Run(new Zhit(_address), shop => shop.Call("note", "cart " + shop.Call("cart"))));
        Report(() => Run(new Zhit(_address), shop => Convert.ToInt32(shop.Call("cart"), null)));
        Report(() => Run(new Zhit(_address), shop => shop.As<ICart>().Call(c => c.Put(1, shop.Call("sum").As<double>().Value + 1))));
        Report(() => Run(new Zhit(_address), shop => shop.As<IShop>().Call(s => s.Total(s.Cart().Result))));
        Report(() => Run(new Zhit(_address), shop => shop.As<IShop>().Call(s => s.Total(null) + 1)));
        Report(() => Run(new Zhit(_address, ttl: "1m"), shop => 0));
        Report(() => Run(new Zhit(_address, hit: "key"), shop => 0));
        Report(() => Run(new Zhit(_address), shop => (escaped = shop.Call("cart")).Get()));
        Report(() => escaped.Get());
        Report(() => escaped.Call("put"));
        Report(() => Run(new Zhit(_address), shop => shop.Call("total", escaped)));
        Report(() => new Zhit(_address).Call("total", escaped));
        Report(() => Run(new Zhit(_address), shop => 0, new CancellationToken(true)));
        var hit = new Zhit(_address);
        Report(() => Run(hit, shop => escaped = shop.Call("cart")));
        Report(() => escaped.Get());
        Report(() => Run(hit, shop => 0));
    }

    private static void Report(Action action)
    {
        try
        {
            action();
            Console.WriteLine("returned");
        }
        catch (Exception error)
        {
            var code = error is Zhit.ZhitException ? " " + ((Zhit.ZhitException)error).Code : "";
            var close = error.Data["Zhit.CloseError"] as Exception;
            Console.WriteLine(error.GetType().Name + code + ": " + error.Message.Split('\n')[0] + (close == null ? "" : " + " + close.Message));
        }
    }
}
