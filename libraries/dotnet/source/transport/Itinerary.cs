// The addresses that a Hit has yet to try.
private sealed class Itinerary
{
    private readonly Queue<Address> _untried;
    private readonly Queue<Address> _silent = new Queue<Address>(); // Their TLS handshake was cut short, so they get a second attempt.

    // The random order spreads the Hits over the listeners.
    public Itinerary(string texts)
    {
        var addresses = texts.Split(',').Select(text => new Address(text.Trim()));
        _untried = new Queue<Address>(addresses.OrderBy(address => address.HasJustFailed).ThenBy(address => Guid.NewGuid()));
    }

    public bool IsEmpty
    {
        get { return _untried.Count == 0 && _silent.Count == 0; }
    }

    // Whether the address that was taken last should give way if it is silent. Otherwise nothing better than waiting is left.
    public bool HasUntried
    {
        get { return _untried.Count > 0; }
    }

    public Address TakeNext()
    {
        return (HasUntried ? _untried : _silent).Dequeue();
    }

    public void OnSilence(Address address)
    {
        _silent.Enqueue(address);
    }
}
