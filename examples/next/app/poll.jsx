"use client";

import { useEffect, useState } from "react";

export function Poll({ initialVotes }) {
  const [votes, setVotes] = useState(initialVotes);
  const [hasFailed, setHasFailed] = useState(false);

  useEffect(() => {
    // An EventSource reconnects by itself, and each event has all the votes.
    const events = new EventSource("/api/live");
    events.addEventListener("message", ({ data }) => setVotes(JSON.parse(data)));
    return () => events.close();
  }, []);

  async function vote(choice) {
    const response = await fetch(`/api/votes?choice=${choice}`, { method: "POST" }).catch(() => null);
    setHasFailed(!response?.ok);
  }

  return (
    <div className="mt-6 grid gap-3">
      {Object.entries(votes).map(([choice, count]) => (
        <button
          key={choice}
          onClick={() => vote(choice)}
          className="flex cursor-pointer justify-between rounded-lg bg-sky-700 px-4 py-3 text-white hover:bg-sky-800"
        >
          {choice}
          <output id={choice} className="font-semibold tabular-nums">
            {count}
          </output>
        </button>
      ))}
      {hasFailed && (
        <p role="alert" className="text-red-700">
          The server did not confirm your vote.
        </p>
      )}
    </div>
  );
}
