// The scenario of test_sessions.py: Sessions ADDRESS [ENDING]

using System;

internal static class Sessions
{
    internal interface ICart : IDisposable
    {
        double Put(int count, double price);
    }

    internal interface IShop
    {
        ICart Cart();
        double Total(ICart cart);
    }

    private static void Main(string[] words)
    {
        if (words.Length > 1)
        {
            End(words[0], words[1]);
            return;
        }

        var first = new Zhit(words[0], ttl: "10m");
        var earlier = first.As<IShop>().Cart();
        earlier.Put(1, 0.5);
        var text = Zhit.As<Zhit.Handle>(earlier).Save();
        first.Close();
        Console.WriteLine(first.Key + " " + text);

        using (var second = new Zhit(words[0], ttl: "10m", hit: first.Key))
        {
            var cart = second.Restore(text);
            Console.WriteLine(cart.Name + " " + cart.Call("put", 1, 1.5) + " " + (cart.Save() == text));
            Console.WriteLine(second.As<IShop>().Total(earlier) + " " + second.Call("total", earlier));
        }

        // Nothing listens at this address, so an attempt to send would throw an IOException.
        foreach (var other in new[] { new Zhit("none"), new Zhit("none", ttl: "1m"), new Zhit("none", hit: first.Key + "0") })
        {
            Report(() => other.Restore(text));
            Report(() => other.Call("total", earlier));
        }

        var last = new Zhit(words[0], "hit=" + first.Key);
        last.With(() =>
        {
            Report(() => last.Restore(text.Substring(1)));
            Report(() => last.Restore(text.Insert(33, "-")));
            using (var cart = last.Restore<ICart>(text))
            {
                Console.WriteLine(cart.Put(2, 0.5) + " " + last.As<IShop>().Total(cart));
            }

            Report(() => last.Call("total", last.Restore(text)));
        });

        var plain = new Zhit(words[0]);
        Report(() => plain.With(() => plain.Call<Zhit.Handle>("cart").Save()));
    }

    private static void End(string address, string ending)
    {
        var first = new Zhit(address, ttl: "10m");
        var text = first.Call<Zhit.Handle>(ending == "spoilt" ? "spoil" : "cart").Save();
        first.Close();
        using (var last = new Zhit(address, hit: first.Key, wait: "30s", timeout: ending == "timeout" ? "200ms" : null))
        {
            switch (ending)
            {
                case "timeout":
                    Report(() => last.With(() => Stall(last)));
                    System.IO.File.WriteAllText("go", "");
                    break;
                case "empty":
                    last.With(() => { });
                    break;
                case "restore":
                    last.With(() => last.Restore(text));
                    break;
                case "list":
                    last.With(() => last.WriteInterfaces("Shop.IShop"));
                    break;
                case "outside":
                    Report(() => last.Restore(text).Call("put", 1, 0.5));
                    break;
                case "spoilt":
                    last.Call("note", "last");
                    Report(last.Dispose);
                    break;
            }

            last.Close();
            last.Close();
        }

        var next = new Zhit(address);
        next.With(() => next.Call("note", "next")); // It waits for the only slot.
    }

    private static void Stall(Zhit hit)
    {
        try
        {
            hit.Call("stall");
        }
        catch (Zhit.Failed failed)
        {
            Console.WriteLine(failed.Code);
        }
    }

    private static void Report(Action action)
    {
        try
        {
            action();
            Console.WriteLine("returned");
        }
        catch (Zhit.Raised)
        {
            Console.WriteLine("raised");
        }
        catch (Exception error) when (error is SystemException || error is Zhit.Lost)
        {
            Console.WriteLine(error.Message.Split(';', '\n')[0]);
        }
    }
}
