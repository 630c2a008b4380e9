// Sends requests in one Hit and prints the replies: Command ADDRESSES REQUEST... For TLS, set ZHIT_CERTIFICATE and ZHIT_CA.
// tests/system/remote/programs.rs appends this file to Zhit.cs, so it has no `using` directives and sticks to C# 5.
internal static class Command
{
    private static void Main(string[] words)
    {
        var certificate = System.Environment.GetEnvironmentVariable("ZHIT_CERTIFICATE");
        var ca = System.Environment.GetEnvironmentVariable("ZHIT_CA");
        using (var hit = new Zhit(words[0], credentials: Zhit.Credentials.FromFiles(certificate, ca)))
        {
            for (var i = 1; i < words.Length; i++)
            {
                System.Console.WriteLine(System.Text.Encoding.UTF8.GetString(hit.Ask(System.Text.Encoding.UTF8.GetBytes(words[i]))));
            }
        }
    }
}
