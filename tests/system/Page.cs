// Runs one page of an ASP.NET application, as IIS does: Page.exe DIRECTORY PAGE TEXT. Prints the status and the page.
using System;
using System.IO;
using System.Text;
using System.Web;
using System.Web.Hosting;

public class Page : MarshalByRefObject {
    class Post : SimpleWorkerRequest {
        readonly byte[] body;
        int sent;
        public int Status;
        public Post(string page, string text, TextWriter output) : base(page, "", output) { body = Encoding.UTF8.GetBytes(text); }
        public override string GetHttpVerbName() { return "POST"; }
        // The body arrives byte by byte, and only while the client of zhit reads it. So a page that stores it first fails.
        public override int ReadEntityBody(byte[] buffer, int size) {
            if (!Environment.StackTrace.Contains(" Zhit")) throw new InvalidOperationException("the page does not stream its body");
            if (sent == body.Length) return 0;
            buffer[0] = body[sent++];
            return 1;
        }
        public override string GetKnownRequestHeader(int index) {
            return index == HeaderContentLength ? body.Length.ToString() : base.GetKnownRequestHeader(index);
        }
        public override void SendStatus(int status, string description) { Status = status; }
    }

    public string Ask(string page, string text) {
        var output = new StringWriter();
        var post = new Post(page, text, output);
        HttpRuntime.ProcessRequest(post);
        return post.Status + " " + output;
    }

    static void Main(string[] words) {
        var host = (Page)ApplicationHost.CreateApplicationHost(typeof(Page), "/", Path.GetFullPath(words[0]));
        Console.Write(host.Ask(words[1], words[2]));
    }
}
