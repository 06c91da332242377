// Asks the built manual's own search engine each question of questions.txt: node search.js BOOK.
"use strict";
const fs = require("node:fs");
const path = require("node:path");

// A reader sees this many results without scrolling.
const VISIBLE_RESULTS = 3;

const book = path.resolve(process.argv[2]);
// The names of mdBook's scripts end with a hash.
const load = (prefix) => require(path.join(book, fs.readdirSync(book).find((name) => name.startsWith(prefix))));
globalThis.window = { search: {} };
load("searchindex");
const { index, doc_urls: urls, search_options: options } = globalThis.window.search;
const engine = load("elasticlunr").Index.load(index);

const lines = fs.readFileSync(path.join(__dirname, "questions.txt"), "utf8").split("\n");
const questions = lines.filter((line) => line && !line.startsWith("#")).map((line) => line.split(" | "));
let answered = 0;
for (const [question, pages] of questions) {
  const results = engine.search(question, options).slice(0, VISIBLE_RESULTS);
  const found = results.map((result) => urls[result.ref].split(".html")[0]);
  if (pages.split(" ").some((page) => found.includes(page))) {
    answered += 1;
  } else {
    console.error(`"${question}" finds ${found.join(", ") || "nothing"}: use its terms in a heading of ${pages}`);
  }
}
console.log(`the manual's search answers ${answered} of ${questions.length} questions`);
process.exitCode = answered === questions.length ? 0 : 1;
