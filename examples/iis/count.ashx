<%@ WebHandler Language="C#" Class="Count" %>
using System.IO;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using System.Web;
using System.Web.Configuration;
using System.Web.Hosting;

/// <summary>Counts the words of a text with the Tcl library on other machines. To try it: curl --data-binary @FILE http://localhost/count.ashx</summary>
public class Count : IHttpHandler
{
    private static readonly string Addresses = WebConfigurationManager.AppSettings["zhit"];

    // IIS runs pages without a user profile, so the key must be stored for the machine.
    private static readonly Zhit.Credentials Credentials = Zhit.Credentials.FromFiles(
        HostingEnvironment.MapPath("~/App_Data/web1.pfx"),
        HostingEnvironment.MapPath("~/App_Data/ca.pem"),
        flags: X509KeyStorageFlags.MachineKeySet);

    public bool IsReusable
    {
        get { return true; }
    }

    public void ProcessRequest(HttpContext context)
    {
        context.Response.ContentType = "text/plain";
        context.Response.TrySkipIisCustomErrors = true;
        try
        {
            var text = new StreamReader(context.Request.InputStream, Encoding.UTF8).ReadToEnd();

            // One Hit for the whole page: all calls use the same interpreter, which keeps $text.
            using (var hit = new Zhit(Addresses, credentials: Credentials, label: context.Request.Path))
            {
                // The Tcl server stores all bytes after the 0 byte in $data. So a visitor's text never becomes part of a script.
                Ask(hit, "set text [encoding convertfrom utf-8 $data]\0" + text);
                context.Response.Write(Ask(hit, "regexp -all {\\S+} $text") + " words, " + Ask(hit, "string length $text") + " characters\n");
            }
        }
        catch (Zhit.Failed error) // Code 124: the call took longer than the listener's --timeout.
        {
            Fail(context, error.Code == 124 ? 504 : 500, "The server cannot count this text: " + error.Reason);
        }
        catch (Zhit.Lost)
        {
            Fail(context, 502, "The server crashed while it counted. Please try again.");
        }
        catch (Zhit.Busy)
        {
            Fail(context, 503, "The server is busy. Please try again in a second.");
        }
        catch (IOException) // No machine can be reached.
        {
            Fail(context, 503, "The server is busy. Please try again in a second.");
        }
    }

    private static string Ask(Zhit hit, string request)
    {
        return Encoding.UTF8.GetString(hit.Ask(Encoding.UTF8.GetBytes(request)));
    }

    private static void Fail(HttpContext context, int status, string text)
    {
        context.Response.StatusCode = status;
        context.Response.Write(text + "\n");
    }
}
