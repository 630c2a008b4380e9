"""zhit, Ice and gRPC in front of the same C++ library."""
