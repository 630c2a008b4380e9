// The application for Kestrel. See ../test_web_servers.py for its routes.
using System;
using System.IO;
using System.Threading;
using System.Threading.Tasks;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Logging;

internal static class Application
{
    private const int IdleMilliseconds = 1000; // After that, the test asks again.

    private static int _running;

    private static void Main(string[] words)
    {
        var builder = WebApplication.CreateEmptyBuilder(new WebApplicationOptions());
        builder.Logging.AddConsole().SetMinimumLevel(LogLevel.Error); // Kestrel warns about a slow machine.
        builder.WebHost.UseKestrelCore().ConfigureKestrel(kestrel =>
        {
            // Only the test decides when a visitor leaves.
            kestrel.Limits.MinRequestBodyDataRate = null;
            kestrel.Limits.MinResponseDataRate = null;
        });
        var application = builder.Build();
        application.Run(ServeAsync);
        application.Run($"http://127.0.0.1:{words[0]}");
    }

    private static async Task ServeAsync(HttpContext http)
    {
        var method = http.Request.Path.Value[1..];
        if (method == "running")
        {
            var isIdle = await Task.Factory.StartNew(() => SpinWait.SpinUntil(IsThreadPoolIdle, IdleMilliseconds), TaskCreationOptions.LongRunning);
            await http.Response.WriteAsync($"{_running + (isIdle ? 0 : 1)}");
            return;
        }

        Interlocked.Increment(ref _running);
        try
        {
            await CallAsync(http, method);
        }
        catch (Exception error) when (error is Zhit.ZhitException or IOException or OperationCanceledException)
        {
            if (http.Response.HasStarted || error is not Zhit.ZhitException)
            {
                http.Abort();
            }
            else
            {
                http.Response.StatusCode = StatusOf(error);
            }
        }

        Interlocked.Decrement(ref _running);
    }

    private static async Task CallAsync(HttpContext http, string method)
    {
        var headers = http.Request.Headers;
        await using var hit = new Zhit(headers["Address"], label: headers["Label"], wait: $"{headers["Wait"]}", timeout: $"{headers["Timeout"]}");
        if (HttpMethods.IsPost(http.Request.Method))
        {
            await http.Response.WriteAsync(await hit.CallAsync<string>(method, http.Request.Body, http.RequestAborted));
        }
        else
        {
            await hit.CallAsync(method, new Zhit.Into(http.Response.Body), http.RequestAborted);
        }
    }

    // Only a thread outside the pool can tell, because each request wakes several of the pool's threads.
    private static bool IsThreadPoolIdle()
    {
        ThreadPool.GetMaxThreads(out var threads, out _);
        ThreadPool.GetAvailableThreads(out var available, out _);
        return available == threads;
    }

    private static int StatusOf(Exception error) => error switch
    {
        Zhit.Raised => 422,
        Zhit.Busy => 503,
        Zhit.Lost => 502,
        Zhit.Failed { Code: 124 } => 504,
        _ => 500,
    };
}
