%% Distribution on loopback without epmd: -start_epmd false -epmd_module callsign_test_epmd.
%% A node listens on the port at the end of its name, as in n12345@127.0.0.1.
-module(callsign_test_epmd).

-export([start_link/0, register_node/3, listen_port_please/2, port_please/2, names/1]).

start_link() ->
    ignore.

register_node(_Name, _Port, _Driver) ->
    {ok, 3 + rand:uniform(1 bsl 30)}.

listen_port_please(Name, _Host) ->
    {ok, port(Name)}.

port_please(Name, _Address) ->
    {port, port(Name), 6}.

names(_Host) ->
    {error, address}.

port(Name) ->
    {match, [Digits]} = re:run(lists:concat([Name]), "[0-9]+$", [{capture, first, list}]),
    list_to_integer(Digits).
