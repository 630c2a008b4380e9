// Runs one Hit for each line of its input, and prints the outcome. test_keeping.py drives it.
// A line has these fields: ADDRESSES, the mode, KeepConnection (true, false or null), the guest's name, and the request.
// The mode is blocking, async, or starved for an async Hit that ends while the thread pool is exhausted.

using System;
using System.Collections.Concurrent;
using System.IO;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using System.Threading;

internal static class Keeping
{
    private static readonly ConcurrentDictionary<string, X509Certificate2> Loaded = new ConcurrentDictionary<string, X509Certificate2>();

    private static void Main(string[] words)
    {
        for (string line; (line = Console.ReadLine()) != null;)
        {
            Console.WriteLine(OutcomeOf(line.Split('\t')).Replace('\n', ' '));
        }
    }

    private static string OutcomeOf(string[] fields)
    {
        try
        {
            var isTls = fields[0].StartsWith("tls://", StringComparison.Ordinal);
            using (var hit = isTls ? new Zhit(fields[0], certificate: Load(fields[3] + ".pfx"), ca: Load("ca.pem")) : new Zhit(fields[0]))
            {
                hit.KeepConnection = fields[2] == "null" ? (bool?)null : bool.Parse(fields[2]);
                var request = Encoding.UTF8.GetBytes(fields[4]);
                var reply = fields[1] == "blocking" ? hit.Ask(request) : hit.AskAsync(request, CancellationToken.None).GetAwaiter().GetResult();
                if (fields[1] == "starved")
                {
                    DisposeWithoutThreadPool(hit);
                }

                return Encoding.UTF8.GetString(reply) + hit.Key;
            }
        }
        catch (Zhit.Lost lost)
        {
            return "lost " + lost.Code + ", " + lost.MayHaveRun + " may have run: " + lost.Reason;
        }
        catch (IOException error)
        {
            return "unreachable: " + error.Message;
        }
    }

    private static void DisposeWithoutThreadPool(Zhit hit)
    {
        const int Blockers = 1000; // The pool needs minutes to add this many threads.
        var isDisposed = new ManualResetEvent(false);
        for (var i = 0; i < Blockers; i++)
        {
            ThreadPool.QueueUserWorkItem(state => isDisposed.WaitOne());
        }

        hit.Dispose();
        isDisposed.Set();
    }

#pragma warning disable SYSLIB0057 // Mono lacks the replacement.
    private static X509Certificate2 Load(string path)
    {
        return Loaded.GetOrAdd(path, name => name == "ca.pem" ? new X509Certificate2(name) : new X509Certificate2(name, ""));
    }
#pragma warning restore SYSLIB0057
}
