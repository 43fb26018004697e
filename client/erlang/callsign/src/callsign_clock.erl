%% @private
%% Times and deadlines, in milliseconds of Erlang's monotonic clock.
-module(callsign_clock).

-export([now/0, machine_us/0, wall_lead/0, left/1, jitter/1]).
-export_type([time/0]).

-type time() :: integer().

-spec now() -> time().
now() ->
    erlang:monotonic_time(millisecond).

%% The monotonic clock of the operating system, which other programs on this machine can read too.
-spec machine_us() -> integer().
machine_us() ->
    Native = proplists:get_value(time, erlang:system_info(os_monotonic_time_source), 0),
    erlang:convert_time_unit(Native, native, microsecond).

%% Bounds of how far the wall clock is ahead. They differ if this process is interrupted.
-spec wall_lead() -> {AtLeast :: integer(), AtMost :: integer()}.
wall_lead() ->
    Before = erlang:monotonic_time(millisecond),
    Wall = os:system_time(millisecond),
    After = erlang:monotonic_time(millisecond),
    {Wall - After, Wall - Before}.

%% Adds up to half, so that nodes which have failed together do not retry together.
-spec jitter(non_neg_integer()) -> pos_integer().
jitter(Ms) ->
    Ms + rand:uniform(Ms div 2 + 1).

-spec left(time()) -> non_neg_integer().
left(Deadline) ->
    max(0, Deadline - erlang:monotonic_time(millisecond)).
