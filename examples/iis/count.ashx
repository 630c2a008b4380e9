<%@ WebHandler Language="C#" Class="Count" %>
using System.IO;
using System.Security.Cryptography.X509Certificates;
using System.Web;
using System.Web.Configuration;
using System.Web.Hosting;

/// <summary>Counts the words of a text with server.c, which runs on other machines.</summary>
/// <example>curl --data-binary @FILE http://localhost/count.ashx</example>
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
            using (var hit = new Zhit(Addresses, credentials: Credentials, label: context.Request.Path))
            {
                // The body goes to the server while it arrives. With InputStream, ASP.NET would first store all of it.
                long[] counts = hit.Call<long[]>("count", context.Request.GetBufferlessInputStream());
                context.Response.Write(counts[0] + " words, " + counts[1] + " characters\n");
            }
        }
        catch (Zhit.Failed error) // Code 124: the call took longer than the listener's --timeout.
        {
            Fail(context, error.Code == 124 ? 504 : 500, "The server cannot count this text: " + error.Reason);
        }
        catch (Zhit.Lost) // Also if this time is over during the upload.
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

    private static void Fail(HttpContext context, int status, string text)
    {
        context.Response.StatusCode = status;
        context.Response.Write(text + "\n");
    }
}
