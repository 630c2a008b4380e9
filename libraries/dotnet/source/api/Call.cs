/// <summary>Calls a method of a C server, or of a Python class.</summary>
/// <param name="method">The name of the method.</param>
/// <param name="arguments">
/// Its arguments. These may include <see cref="Named"/> arguments and one <see cref="Stream"/>, which is sent in pieces. A
/// <see cref="CancellationToken"/>, an <see cref="IProgress{Progress}"/> and an <see cref="Into"/> may appear anywhere, and are not sent.
/// </param>
/// <returns>The result. Integers are <see cref="long"/>, and several results make a list.</returns>
/// <exception cref="Raised">The method has failed, or has refused its arguments. The Hit goes on.</exception>
/// <exception cref="ArgumentException">An argument cannot be sent. Nothing ran.</exception>
/// <exception cref="InvalidOperationException">The class has <c>__exit__</c> but no <c>close</c>, and so needs <see cref="With{T}"/>.</exception>
/// <exception cref="InvalidDataException">The reply does not have the format of calls.</exception>
/// <remarks>It also has the errors of <see cref="AskWith(byte[], IProgress{Progress}, CancellationToken)"/>.</remarks>
public object Call(string method, params object[] arguments)
{
    return Call<object>(method, arguments);
}

/// <summary>Like <see cref="Call(string, object[])"/>, and converts the result with <see cref="As{T}(object)"/>.</summary>
/// <typeparam name="T">The type of the result. Use a tuple for several results.</typeparam>
/// <param name="method">The name of the method.</param>
/// <param name="arguments">As for <see cref="Call(string, object[])"/>.</param>
/// <returns>The result.</returns>
/// <exception cref="InvalidCastException">The method ran, but its result does not fit into this type.</exception>
public T Call<T>(string method, params object[] arguments)
{
    return CallMethodAsync<T>(null, method, arguments, false).GetAwaiter().GetResult();
}

/// <summary>Like <see cref="Call(string, object[])"/>, but blocks no thread.</summary>
/// <param name="method">The name of the method.</param>
/// <param name="arguments">As for <see cref="Call(string, object[])"/>.</param>
/// <returns>The result.</returns>
public Task<object> CallAsync(string method, params object[] arguments)
{
    return CallAsync<object>(method, arguments);
}

/// <summary>Like <see cref="Call{T}(string, object[])"/>, but blocks no thread.</summary>
/// <typeparam name="T">The type of the result.</typeparam>
/// <param name="method">The name of the method.</param>
/// <param name="arguments">As for <see cref="Call(string, object[])"/>.</param>
/// <returns>The result.</returns>
public Task<T> CallAsync<T>(string method, params object[] arguments)
{
    return CallMethodAsync<T>(null, method, arguments, true);
}

/// <summary>Creates this Hit's instance of a Python class. Call it before the first method if the class takes arguments.</summary>
/// <param name="arguments">As for <see cref="Call(string, object[])"/>, but without streams.</param>
/// <exception cref="Raised">The class has refused. This ends the Hit, like every other error of this request.</exception>
/// <exception cref="InvalidOperationException">The class has <c>__exit__</c> but no <c>close</c>, and so needs <see cref="With{T}"/>.</exception>
public void Open(params object[] arguments)
{
    OpenInstanceAsync(arguments, false).GetAwaiter().GetResult();
}

/// <summary>Like <see cref="Open"/>, but blocks no thread.</summary>
/// <param name="arguments">As for <see cref="Open"/>.</param>
/// <returns>A task that ends when the instance exists.</returns>
public Task OpenAsync(params object[] arguments)
{
    return OpenInstanceAsync(arguments, true);
}

/// <summary>Converts a result, or a part of one. It never rounds a number.</summary>
/// <typeparam name="T">A number, text, handle, array, list, dictionary, tuple, record or interface, among others.</typeparam>
/// <param name="value">A value from a server. The interface of a handle can become that of a derived class.</param>
/// <returns>The same value in this type.</returns>
/// <exception cref="InvalidCastException">The value does not fit into this type.</exception>
public static T As<T>(object value)
{
    var remote = value is T ? null : Proxy.RemoteOf(value);
    return Conversion.To<T>(remote == null ? value : remote.Handle ?? value, "the value", "");
}
