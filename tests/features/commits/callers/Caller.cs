// The .NET caller of test_endings.py. With "async" as its first argument, it uses the asynchronous methods.

using System;
using System.Linq;
using System.Threading;
using System.Threading.Tasks;

public interface ILedger
{
    void Pay();
}

internal static class Caller
{
    private static bool s_isAsync;
    private static string s_timeout;

    private static async Task Main(string[] arguments)
    {
        s_isAsync = arguments[0] == "async";
        s_timeout = arguments[1];
        foreach (var scene in arguments.Skip(2))
        {
            Console.WriteLine(await OutcomeAsync(scene.Split(',')));
        }
    }

    private static async Task<string> OutcomeAsync(string[] scene)
    {
        try
        {
            await RunAsync(scene[0], scene[1], scene[2], scene[3]);
            return "ok";
        }
        catch (Exception error)
        {
            return error switch
            {
                ArithmeticException => "own error",
                Zhit.Raised raised => raised.Name,
                Zhit.Failed failed => $"Failed {failed.Code}",
                Zhit.Lost => "Lost",
                _ => error.Message.Contains(".With") || error.Message.Contains("use With") ? "refused" : error.GetType().Name,
            };
        }
    }

    private static async Task RunAsync(string address, string label, string place, string ending)
    {
        string key = null, receipt = null;
        if (place is "session" or "session-block" or "ttl-block")
        {
            using var first = new Zhit(address, label: label, ttl: "10m");
            await CallAsync(first, "pay");
            key = first.Key;
            receipt = ending is "restore" or "gone" ? first.Call<Zhit.Handle>("receipt").Save() : null;
        }

        if (ending == "gone")
        {
            using var earlier = new Zhit(address, label: label, hit: key);
            earlier.Restore(receipt);
        }

        var ttl = place == "ttl-block" ? "10m" : null;
        var hit = new Zhit(address, label: label, hit: key, ttl: ttl, timeout: ending == "timeout" ? s_timeout : null);
        try
        {
            if (receipt != null)
            {
                hit.Restore(receipt);
            }
            else if (ending == "as")
            {
                hit.As<ILedger>();
            }
            else
            {
                await (place.EndsWith("block", StringComparison.Ordinal) ? InBlockAsync(hit, place, ending) : OutsideAsync(hit, place, ending));
            }
        }
        finally
        {
            await Either(hit.Dispose, () => hit.DisposeAsync().AsTask());
            if (ttl != null)
            {
                await InBlockAsync(new Zhit(address, label: label, hit: key), "session-block", "no-call");
            }
        }
    }

    private static async Task InBlockAsync(Zhit hit, string place, string ending)
    {
#if PREVIOUS // Needed by: 0.18.0, which has no block, and commits in Close.
        if (place == "block")
        {
            await Either(() => hit.Open(), () => hit.OpenAsync());
        }

        await WorkAsync(hit, ending);
        await Either(hit.Close, hit.CloseAsync);
#else
        await Either(() => hit.With(() => WorkAsync(hit, ending).GetAwaiter().GetResult()), () => hit.WithAsync(() => WorkAsync(hit, ending)));
#endif
    }

    private static async Task OutsideAsync(Zhit hit, string place, string ending)
    {
        if (place == "opened")
        {
            await Either(() => hit.Open(), () => hit.OpenAsync());
        }

        try
        {
            await WorkAsync(hit, ending);
        }
        finally
        {
            if (ending == "throw") // The other endings only dispose the Hit, as `using` does.
            {
                await Either(hit.Close, hit.CloseAsync);
            }
        }
    }

    private static async Task WorkAsync(Zhit hit, string ending)
    {
        if (ending == "no-call")
        {
            return;
        }

        await CallAsync(hit, "pay");
        switch (ending)
        {
            case "throw":
                throw new ArithmeticException();
            case "fail" or "crash":
                await CallAsync(hit, ending);
                break;
            case "timeout" or "cancel":
                await HangAsync(hit, ending == "cancel");
                break;
        }
    }

    private static async Task HangAsync(Zhit hit, bool cancels)
    {
        using var source = new CancellationTokenSource();
        try
        {
            await CallAsync(hit, "hang", cancels ? [source.Token, new Canceller(source)] : []);
        }
        catch (Exception error) when (error is Zhit.Failed or OperationCanceledException)
        {
            // The block goes on to its normal end.
        }
    }

    private static Task CallAsync(Zhit hit, string method, params object[] arguments) =>
        Either(() => hit.Call(method, arguments), () => hit.CallAsync(method, arguments));

    private static Task Either(Action blocking, Func<Task> asynchronous)
    {
        if (s_isAsync)
        {
            return asynchronous();
        }

        blocking();
        return Task.CompletedTask;
    }

    private sealed class Canceller(CancellationTokenSource source) : IProgress<Zhit.Progress>
    {
        public void Report(Zhit.Progress value) => source.Cancel();
    }
}
