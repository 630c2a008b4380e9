// The driver of the conformance tests for Zhit.cs. The README of the tests describes its commands.
// With the argument "async", it uses the asynchronous methods.

using System;
using System.Collections.Generic;
using System.Globalization;
using System.IO;
using System.Linq;
using System.Text;
using System.Threading;
using System.Threading.Tasks;

internal static class Driver
{
    private const int Period = 251;

    private static bool s_isAsync;
    private static readonly Dictionary<(string, string), Zhit.Credentials> s_credentials = new();
    private static Zhit s_hit;

    private static async Task Main(string[] arguments)
    {
        s_isAsync = arguments.Contains("async");
        while (Console.ReadLine() is string line)
        {
            Console.WriteLine(await AnswerAsync(line.Split(' ')));
        }
    }

    private static async Task<string> AnswerAsync(string[] words)
    {
        try
        {
            return await RunAsync(words);
        }
        catch (Zhit.Failed error)
        {
            return $"failed {(uint)error.Code} {Hex(error.Reason)}";
        }
        catch (Zhit.Busy error)
        {
            return $"busy {error.Code} {Hex(error.Reason)}";
        }
        catch (Zhit.Lost error)
        {
            return $"lost {(uint)error.Code} {(ulong)error.Answered} {(ulong)error.MayHaveRun} {Hex(error.Reason)}";
        }
        catch (OperationCanceledException)
        {
            return "cancelled";
        }
        catch (Exception error) when (error is IOException or ArgumentException or System.Security.Cryptography.CryptographicException)
        {
            return $"error {Hex(error.Message)}";
        }
    }

    private static async Task<string> RunAsync(string[] words)
    {
        using var cancel = new CancellationTokenSource();
        return words[0] switch
        {
            "abilities" => "abilities tls progress cancel trickle keep announce verdict",
            "open" => Open(Text(words[1]), words.Skip(2).Select(word => word.Split('=')).ToDictionary(pair => pair[0], pair => pair[1])),
            "ask" => $"reply {Hex(await AskAsync(Bytes(words[1]), null, default))}",
            "watch" => $"reply {Hex(await AskAsync(Bytes(words[1]), new Reporter(Print), default))}",
            "cancel" => $"reply {Hex(await AskAsync(Bytes(words[1]), new Reporter(_ => cancel.Cancel()), cancel.Token))}",
            "large" => Sum(await AskAsync(Pattern(words[1]), null, default)),
            "stream" => await StreamAsync(new Pieces(Pattern(words[1]), Number(words[2]))),
            "trickle" => await StreamAsync(new Trickle()),
            "key" => $"key {Hex(s_hit.Key ?? "")}",
            "close" => await CloseAsync(),
            _ => throw new InvalidOperationException($"unknown command {words[0]}"),
        };
    }

    private static string Open(string addresses, Dictionary<string, string> options)
    {
        string TextOf(string name) => options.TryGetValue(name, out var hex) ? Text(hex) : null;
        TimeSpan? TimeOf(string name) => options.TryGetValue(name, out var time) ? TimeSpan.FromMilliseconds(Number(time)) : null;

        s_hit = new Zhit(
            addresses,
            label: TextOf("label"),
            pool: TextOf("pool"),
            hit: TextOf("hit"),
            wait: TimeOf("wait"),
            timeout: TimeOf("timeout"),
            ttl: TimeOf("ttl"),
            credentials: CredentialsOf(TextOf("certificate"), TextOf("ca")));
        return "ok";
    }

    // Only Hits with the same credentials object share kept connections.
    private static Zhit.Credentials CredentialsOf(string certificate, string ca)
    {
        if (!s_credentials.TryGetValue((certificate, ca), out var credentials))
        {
            s_credentials[(certificate, ca)] = credentials = Zhit.Credentials.FromFiles(certificate, ca);
        }

        return credentials;
    }

    private static async Task<byte[]> AskAsync(byte[] request, Reporter progress, CancellationToken token) =>
        s_isAsync ? await s_hit.AskAsync(request, progress, token) : s_hit.AskWith(request, progress, token);

    private static async Task<string> StreamAsync(Stream source)
    {
        using var request = source;
        using var reply = new MemoryStream();
        if (s_isAsync)
        {
            await s_hit.AskAsync(request, reply);
        }
        else
        {
            s_hit.AskStream(request, reply);
        }

        return Sum(reply.ToArray());
    }

    private static async Task<string> CloseAsync()
    {
        if (s_isAsync && s_hit != null)
        {
            await s_hit.DisposeAsync();
        }

        s_hit?.Dispose();
        return "ok";
    }

    private static void Print(Zhit.Progress report) =>
        Console.WriteLine($"progress {(ulong)report.Done} {(ulong)report.Total} {Hex(report.Text)}");

    private static byte[] Pattern(string length) => Enumerable.Range(0, Number(length)).Select(i => (byte)(i % Period)).ToArray();

    private static string Sum(byte[] bytes)
    {
        const uint Modulus = 65521;
        uint low = 1, high = 0;
        foreach (var one in bytes)
        {
            low = (low + one) % Modulus;
            high = (high + low) % Modulus;
        }

        return $"sum {bytes.Length} {(high << 16) | low}";
    }

    private static int Number(string digits) => int.Parse(digits, CultureInfo.InvariantCulture);

    private static byte[] Bytes(string hex) => hex == "-" ? Array.Empty<byte>() : Convert.FromHexString(hex);

    private static string Text(string hex) => Encoding.UTF8.GetString(Bytes(hex));

    private static string Hex(string text) => Hex(Encoding.UTF8.GetBytes(text));

    private static string Hex(byte[] bytes) => bytes.Length == 0 ? "-" : Convert.ToHexString(bytes).ToLowerInvariant();

    // Unlike Progress<T>, this reports at once and in order.
    private sealed class Reporter(Action<Zhit.Progress> report) : IProgress<Zhit.Progress>
    {
        public void Report(Zhit.Progress value) => report(value);
    }

    private sealed class Trickle : MemoryStream
    {
        public override int Read(byte[] buffer, int offset, int count)
        {
            Thread.Sleep(10);
            buffer[offset] = 0;
            return 1;
        }
    }

    private sealed class Pieces(byte[] bytes, int size) : MemoryStream(bytes)
    {
        public override int Read(byte[] buffer, int offset, int count) => base.Read(buffer, offset, Math.Min(count, size));
    }
}
