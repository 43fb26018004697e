%% @private
%% Follows the event stream of the environment for callsign_mirror, and resumes it on the next
%% replica when it ends or falls silent.
-module(callsign_stream).

-export([start_link/0]).

%% A replica sends something every second.
-define(SILENCE_MS, 3000).
%% The pause before the next stream lets the heartbeats go first. It doubles while streams fail.
-define(PAUSE_MS_MIN, 200).
-define(PAUSE_MS_MAX, 3000).

-spec start_link() -> {ok, pid()}.
start_link() ->
    {ok, proc_lib:spawn_link(fun() -> connect(callsign_home:client(), ?PAUSE_MS_MIN) end)}.

-spec connect(callsign_request:client(), pos_integer()) -> no_return().
connect(Client0, PauseMs) ->
    Target = ["/api/watch?node=true&ids=positions&", callsign_mirror:filter()],
    Request = #{target => Target, expect => stream, pause_ms => PauseMs * 2},
    {Result, Client} = callsign_request:send(Client0, Request, callsign_clock:now() + ?SILENCE_MS),
    case Result of
        {ok, _} ->
            callsign_log:report(watch, ok),
            Next = follow(Client, <<>>, callsign_home:return_time()),
            connect(Next, ?PAUSE_MS_MIN);
        {error, Reason} ->
            callsign_log:report(watch, {error, Reason}),
            callsign_request:back_off(Client, callsign_clock:jitter(PauseMs)),
            connect(after_error(Reason, Client), min(2 * PauseMs, ?PAUSE_MS_MAX))
    end.

after_error({unavailable, _}, Client) -> Client;
after_error(_Refusal, Client) -> callsign_request:abandon(Client).

%% Returns the client for the next stream.
follow(Client, Unparsed, ReturnAt) ->
    Endpoint = callsign_request:endpoint(Client),
    IsDue = callsign_clock:left(ReturnAt) =:= 0 andalso Endpoint =/= callsign_home:endpoint(),
    case IsDue orelse is_dropped(Endpoint) of
        true -> return_home(Client);
        false -> read(Client, Unparsed, ReturnAt)
    end.

is_dropped(#{cluster := _} = Endpoint) ->
    not lists:member(Endpoint, callsign_roster:learned(callsign_members:roster()));
is_dropped(_Given) ->
    false.

return_home(Client) ->
    callsign_request:prefer(callsign_home:endpoint(), callsign_request:disconnect(Client)).

read(Client, Unparsed, ReturnAt) ->
    case callsign_request:read_stream(Client, callsign_clock:now() + ?SILENCE_MS) of
        ended ->
            leave(Client);
        Part ->
            Blocks = binary:split(<<Unparsed/binary, Part/binary>>, <<"\n\n">>, [global]),
            Events = [parse(Block) || Block <- lists:droplast(Blocks)],
            case deliver(Events, callsign_request:endpoint(Client)) of
                ok -> follow(Client, lists:last(Blocks), ReturnAt);
                foreign -> leave(Client)
            end
    end.

leave(Client) ->
    callsign_request:leave(Client, callsign_clock:jitter(?PAUSE_MS_MIN)).

%% A stream that began without a list may turn out to come from another cluster.
deliver(Events, From) ->
    {Lists, Changes} = lists:partition(fun is_member_list/1, Events),
    Results = [callsign_members:learn(From, Text) || #{<<"data">> := Text} <- Lists],
    case lists:member(foreign, Results) of
        true ->
            callsign_mirror:apply_events([#{<<"event">> => <<"reset">>, <<"data">> => <<"{}">>}]),
            callsign_survey:doubt(From),
            foreign;
        false ->
            callsign_members:note_response(),
            callsign_mirror:apply_events(Changes)
    end.

is_member_list(#{<<"event">> := <<"members">>, <<"data">> := _}) -> true;
is_member_list(#{}) -> false.

parse(Block) ->
    Fields = [binary:split(Line, <<": ">>) || Line <- binary:split(Block, <<"\n">>, [global])],
    maps:from_list([{Name, Value} || [Name, Value] <- Fields]).
