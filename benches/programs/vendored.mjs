// Usage: vendored.mjs EXIFTOOL PHOTO CALLS. Prints the camera model for each call, like caller.py.
import { ExifTool } from "exiftool-vendored";

const [exiftoolPath, photo, calls] = process.argv.slice(2);
// These options make it run the same exiftool as the other callers, and ask for the same tags.
const exiftool = new ExifTool({ exiftoolPath, maxProcs: 1, readArgs: [], useMWG: false });
for (let call = 0; call < Number(calls); call++) {
  const tags = await exiftool.readRaw(photo);
  console.log(tags.Model);
}
await exiftool.end();
