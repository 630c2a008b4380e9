// The page of calls.rs in C#: calls.exe ADDRESS.
using System;
using System.Linq;
using System.Text;
using System.Threading.Tasks;

class Calls {
    static string Ask(Zhit hit, string request) { return Encoding.UTF8.GetString(hit.Ask(Encoding.UTF8.GetBytes(request))); }
    static void Check(bool holds) { if (!holds) throw new Exception("a check has failed"); }
    static void Sends(Zhit hit, string options) { using (hit) Check(Ask(hit, "options") == options); }
    static bool Fails<T>(Action call) {
        try { call(); } catch (Exception why) { return why is T; }
        return false;
    }

    static void Main(string[] words) {
        var address = words[0];
        Sends(new Zhit(address, label: "/x\nttl=1h\r\0\u0085"), "label=/x ttl=1h   ");
        Sends(new Zhit(address, label: "ab" + new string('€', 100000)), "label=ab" + new string('€', 84));
        Sends(new Zhit(address, label: "\udcff"), "label=\ufffd");
        Sends(new Zhit(address, pool: "p", ttl: TimeSpan.FromMinutes(1), hit: "k", wait: TimeSpan.Zero, timeout: "2s"),
            "pool=p\nttl=60000ms\nhit=k\nwait=0ms\ntimeout=2s");
        Sends(new Zhit(address, "pool=p\nttl=1m", null, null), "pool=p\nttl=1m");
        Check(Fails<ArgumentException>(() => new Zhit(address, hit: "k\nttl=1h")));

        var hit = new Zhit(address);
        Task.WaitAll("abcd".Select(letter => Task.Factory.StartNew(() => {
            for (var size = 30000; size < 30025; size++) Check(Ask(hit, new string(letter, size)) == new string(letter, size));
        }, TaskCreationOptions.LongRunning)).ToArray());

        for (var count = 0; count < 14; count++) Check(Fails<Zhit.Lost>(() => Ask(new Zhit(address), "cut " + count)));
        Check(Fails<Exception>(() => Ask(hit, "invalid")));
        Check(Fails<Zhit.Lost>(() => Ask(hit, "next")));
        Console.WriteLine("done");
    }
}
