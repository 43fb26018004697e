# A node of test_moves.py. The terminate callback of its singleton waits for the line "finish".
defmodule SlowStop do
  use GenServer
  @name {:via, :callsign, :tally}

  def start_link(_), do: GenServer.start_link(__MODULE__, nil, name: @name)

  @impl true
  def init(nil) do
    Process.flag(:trap_exit, true)
    {:ok, nil}
  end

  @impl true
  def handle_call(:node, _from, state), do: {:reply, node(), state}

  @impl true
  def terminate(_reason, _state) do
    Process.register(self(), :stopping)

    receive do
      :finish -> :ok
    end
  end

  def run("call"), do: GenServer.call(@name, :node)
  def run("is stopping"), do: Process.whereis(:stopping) != nil
  def run("finish"), do: send(:stopping, :finish)

  def run("begin call") do
    Process.put(:call, Task.async(fn -> run("call") end))
    :ok
  end

  def run("is waiting") do
    {:current_stacktrace, stack} = Process.info(Process.get(:call).pid, :current_stacktrace)
    List.keymember?(stack, :await_successor, 1)
  end

  def run("end call"), do: Task.await(Process.get(:call), :infinity)

  def run("others") do
    :ok = GenServer.cast(@name, :hello)
    {:timeout, {GenServer, :stop, _}} = exit_of(fn -> GenServer.stop(@name, :normal, 10) end)
    node(GenServer.whereis(@name))
  end

  defp exit_of(fun) do
    fun.()
  catch
    :exit, reason -> reason
  end
end

Application.put_env(:callsign, :stop_timeout_ms, 600_000)
{:ok, _} = Application.ensure_all_started(:callsign)
child = Supervisor.child_spec(SlowStop, shutdown: :infinity)
{:ok, _} = Supervisor.start_link([{:callsign, {:tally, child}}], strategy: :one_for_one)

for line <- IO.stream(:stdio, :line) do
  IO.puts("response: #{SlowStop.run(String.trim(line))}")
end
