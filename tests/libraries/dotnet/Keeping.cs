// Runs one Hit for each line of its input, and prints the outcome. test_keeping.py drives it.
// A line has these fields: ADDRESSES, blocking or async, KeepConnection (true, false or null), the guest's name, and the request.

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
            using (var hit = new Zhit(fields[0], certificate: Load(fields[3] + ".pfx"), ca: Load("ca.pem")))
            {
                hit.KeepConnection = fields[2] == "null" ? (bool?)null : bool.Parse(fields[2]);
                var request = Encoding.UTF8.GetBytes(fields[4]);
                var reply = fields[1] == "async" ? hit.AskAsync(request, CancellationToken.None).GetAwaiter().GetResult() : hit.Ask(request);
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

#pragma warning disable SYSLIB0057 // Mono lacks the replacement.
    private static X509Certificate2 Load(string path)
    {
        return Loaded.GetOrAdd(path, name => name == "ca.pem" ? new X509Certificate2(name) : new X509Certificate2(name, ""));
    }
#pragma warning restore SYSLIB0057
}
