// The scenarios of test_commits.py: Commits sync|async SCENARIO ADDRESS. It also runs on mono.

using System;
using System.IO;
using System.Threading;
using System.Threading.Tasks;

internal static class Commits
{
    private static bool s_isAsync;
    private static string s_address;

    internal interface IShop
    {
        void Note(string text);
    }

    private static void Main(string[] words)
    {
        s_isAsync = words[0] == "async";
        s_address = words[2];
        switch (words[1])
        {
            case "blocks":
                Blocks();
                break;
            case "unfinished":
                Unfinished();
                break;
            case "outside":
                Outside();
                break;
            case "misuse":
                Misuse();
                break;
            case "cleanup":
                CleanUp(words[3]);
                break;
            default:
                Verdicts();
                break;
        }
    }

    private static void Blocks()
    {
        Block("typed", hit => hit.As<IShop>().Note("a"));
        Block("stream", hit => hit.Call("size", new MemoryStream(new byte[9])));
        Block("caught", hit => Catch<Zhit.Raised>(() => hit.Call("fail")));
        Block("raised", hit => hit.Call("fail"));
        Block("own", hit => { throw new FormatException("own"); });
        Block("commit fails", hit => hit.Call("cart"), "exit");
        Block("rollback fails", hit => { throw new FormatException("own"); }, new Zhit.Named("fault", "exit"));
        Block("open fails", hit => hit.Call("note", "never"), "open");
        var last = new Zhit(s_address);
        Console.WriteLine(s_isAsync ? last.WithAsync(() => last.CallAsync<int>("size", new MemoryStream(new byte[7]))).Result
            : last.With(() => last.Call<int>("size", new MemoryStream(new byte[7]))));
        last.Dispose();
    }

    private static void Unfinished()
    {
        var cancelled = new CancellationToken(true);
        Block("unsent", hit => Catch<OperationCanceledException>(() => hit.Call("note", "never", cancelled)));
        Block("unsent, then another", hit =>
        {
            Catch<OperationCanceledException>(() => hit.Call("note", "never", cancelled));
            hit.Call("cart");
        });
        Block("cancelled in the queue", hit =>
        {
            var first = hit.CallAsync("stall");
            Catch<OperationCanceledException>(() => hit.Call("note", "never", cancelled));
            File.WriteAllText("go", "");
            first.Wait();
            File.Delete("go");
        });
        Block("own stream", hit => Catch<NotSupportedException>(() => hit.Call("receipt", new Zhit.Into(new MemoryStream(new byte[1])))));
        Block("closed", hit => hit.Close());
        Block("running", hit => hit.CallAsync("stall"));
        File.WriteAllText("go", "");
        Block("next", hit => hit.Call("cart")); // It waits for the only slot.
    }

    private static void Outside()
    {
        Using("open", hit => hit.Open());
        Using("call", hit => hit.Call("note", "never"));
        Using("typed", hit => hit.As<IShop>().Note("never"));
        Using("stream", hit => hit.Call("size", new MemoryStream(new byte[9])));
        Using("again", hit =>
        {
            Catch<InvalidOperationException>(() => hit.Call("note", "never"));
            hit.Call("note", "never");
        });
        Block("next", hit => hit.Call("cart"));
    }

    private static void Misuse()
    {
        Action forgotten = async () => await Task.Yield();
        Using("async void", hit => hit.With(forgotten));
        Using("async", hit => hit.With(async () => await Task.Yield()));
        Using("task", hit => hit.With(() => hit.CallAsync("note", "never")));
        Block("nested", hit => hit.With(() => 0));
        Using("hidden task", hit => hit.With<object>(() => Task.CompletedTask));
        Report("arguments", () => new Zhit(s_address, hit: "key").With(() => 0, "exit"));
        var session = new Zhit(s_address, ttl: "10m");
        Report("ttl", () => session.With(() => session.Call("note", "never")));
    }

    // The server's cleanup fails after this method has been called.
    private static void CleanUp(string method)
    {
        Using("dispose", hit => hit.Call(method));
        Using("opened", hit =>
        {
            hit.Open();
            hit.Call(method);
        });
        Using("failed", hit =>
        {
            hit.Call(method);
            hit.Call("fail");
        });
        Using("recovered", hit =>
        {
            Catch<Zhit.Raised>(() => hit.Call("fail"));
            hit.Call(method);
        });
        Using("close after a failure", hit =>
        {
            hit.Call(method);
            Catch<Zhit.Raised>(() => hit.Call("fail"));
            hit.Close();
        });
        Block("block", hit => hit.Call(method));
        Block("own", hit =>
        {
            hit.Call(method);
            throw new FormatException("own");
        });
    }

    // The program exits with the number in its last request. It ignores the end of its input after "hang".
    private static void Verdicts()
    {
        Using("clean", hit => hit.Ask(new[] { (byte)'0' }));
        Using("dispose", hit => hit.Ask(new[] { (byte)'3' }));
        Using("cancelled", hit =>
        {
            hit.Ask(new[] { (byte)'3' });
            hit.AskWith(new[] { (byte)'0' }, new CancellationToken(true));
        });
        var late = new Zhit(s_address, deadline: TimeSpan.FromSeconds(5));
        late.Ask(System.Text.Encoding.UTF8.GetBytes("hang"));
        Report("deadline", late.Close);
    }

    private static void Block(string name, Action<Zhit> work, params object[] arguments)
    {
        var hit = new Zhit(s_address);
        Func<Task> block = async () =>
        {
            await Task.Yield();
            work(hit);
        };
        Report(name, () =>
        {
            if (s_isAsync)
            {
                hit.WithAsync(block, arguments).GetAwaiter().GetResult();
            }
            else
            {
                hit.With(() => work(hit), arguments);
            }
        });
    }

    private static void Using(string name, Action<Zhit> work)
    {
        var hit = new Zhit(s_address);
        Report(name, () =>
        {
            try
            {
                work(hit);
            }
            finally
            {
#if NET
                if (s_isAsync)
                {
                    hit.DisposeAsync().AsTask().GetAwaiter().GetResult();
                }
#endif
                hit.Dispose();
            }
        });
    }

    private static void Catch<T>(Action call)
        where T : Exception
    {
        try
        {
            call();
        }
        catch (T)
        {
            return;
        }

        throw new FormatException("the call did not throw " + typeof(T).Name);
    }

    private static void Report(string name, Action action)
    {
        try
        {
            action();
            Console.WriteLine(name + ": returned");
        }
        catch (Exception error)
        {
            Console.WriteLine(name + ": " + error.GetType().Name + ": " + error.Message.Split('\n')[0]);
        }
    }
}
