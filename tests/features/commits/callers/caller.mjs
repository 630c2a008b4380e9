// The Node caller of test_endings.py. Its first argument is the path of the client.

const [library, timeout, ...scenes] = process.argv.slice(2);
const { Failed, Hit, Instance, Lost, Raised } = await import(library);

class OwnError extends Error {}

async function work(instance, ending) {
  if (ending === "no-call" || ending === "restore") return; // Opening shows that the server has methods.
  await instance.call("pay");
  if (ending === "throw") throw new OwnError();
  if (ending === "fail" || ending === "crash") await instance.call(ending);
  if (ending === "timeout" || ending === "cancel") {
    const controller = new AbortController();
    const onProgress = () => ending === "cancel" && controller.abort();
    try {
      await instance.call("hang", [], {}, { signal: controller.signal, onProgress });
    } catch (error) {
      if (!(error instanceof Failed || error.name === "AbortError")) throw error;
    }
  }
}

async function beginSession(address, label) {
  const hit = new Hit(address, { label, ttl: "10m" });
  await using instance = await Instance.open(hit);
  await instance.call("pay");
  return hit.key;
}

async function blockWithTtl(address, label, ending) {
  const hit = await beginSession(address, label);
  try {
    await Instance.with(new Hit(address, { label, hit, ttl: "10m" }), [], {}, (instance) => work(instance, ending));
  } finally {
    await Instance.with(new Hit(address, { label, hit }), [], {}, () => {});
  }
}

async function run(address, label, place, ending) {
  if (place === "ttl-block") return blockWithTtl(address, label, ending);
  const key = place.startsWith("session") ? await beginSession(address, label) : undefined;
  const hit = new Hit(address, { label, hit: key, timeout: ending === "timeout" ? timeout : undefined });
  if (place.endsWith("block")) {
    await Instance.with(hit, [], {}, (instance) => work(instance, ending));
  } else {
    await using instance = await Instance.open(hit);
    await work(instance, ending);
  }
}

function describe(error) {
  if (error instanceof OwnError) return "own error";
  if (error instanceof Raised) return error.type;
  if (error instanceof Failed) return `Failed ${error.code}`;
  if (error instanceof Lost) return "Lost";
  return error.message.includes("Instance.with") ? "refused" : String(error);
}

for (const scene of scenes) {
  console.log(await run(...scene.split(",")).then(() => "ok", describe));
}
