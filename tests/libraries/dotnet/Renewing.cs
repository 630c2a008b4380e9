// The client of test_credentials.py: Renewing CERTIFICATE CA. It loads these once, and runs a Hit for each address in its input. It also runs on mono.

using System;
using System.Text;

internal static class Renewing
{
    private static void Main(string[] words)
    {
        Zhit.Credentials credentials = null;
        for (var address = Console.ReadLine(); address != null; address = Console.ReadLine())
        {
            try
            {
                credentials = credentials ?? Zhit.Credentials.FromFiles(words[0] == "-" ? null : words[0], words[1]);
                Environment.CurrentDirectory = "/";
                using (var hit = new Zhit(address, credentials: credentials))
                {
                    Console.WriteLine(Encoding.UTF8.GetString(hit.Ask(new byte[1])));
                }
            }
            catch (Exception error)
            {
                Console.WriteLine(error.ToString().Replace('\n', ' '));
            }
        }
    }
}
