%% @private
%% Follows the event stream of the environment for callsign_mirror, and resumes it on the next
%% replica when it ends or falls silent.
-module(callsign_stream).

-export([start_link/0]).

%% A replica sends something every second.
-define(SILENCE_MS, 3000).
-define(RETRY_MS, 200).

-spec start_link() -> {ok, pid()}.
start_link() ->
    {ok, proc_lib:spawn_link(fun() -> connect(callsign_request:new()) end)}.

-spec connect(callsign_request:client()) -> no_return().
connect(Client0) ->
    Target = ["/api/watch?node=true&ids=positions&", callsign_mirror:filter()],
    Request = #{target => Target, expect => stream},
    {Result, Client} = callsign_request:send(Client0, Request, callsign_clock:now() + ?SILENCE_MS),
    case Result of
        {ok, _} ->
            callsign_log:report(watch, ok),
            follow(Client, <<>>);
        {error, Reason} ->
            callsign_log:report(watch, {error, Reason})
    end,
    Next = callsign_request:abandon(Client),
    timer:sleep(rand:uniform(?RETRY_MS)),
    connect(Next).

follow(Client0, Unparsed) ->
    case callsign_request:read_stream(Client0, callsign_clock:now() + ?SILENCE_MS) of
        {Part, Client} ->
            Blocks = binary:split(<<Unparsed/binary, Part/binary>>, <<"\n\n">>, [global]),
            callsign_mirror:apply_events([parse(Block) || Block <- lists:droplast(Blocks)]),
            follow(Client, lists:last(Blocks));
        ended ->
            ok
    end.

parse(Block) ->
    Fields = [binary:split(Line, <<": ">>) || Line <- binary:split(Block, <<"\n">>, [global])],
    maps:from_list([{Name, Value} || [Name, Value] <- Fields]).
