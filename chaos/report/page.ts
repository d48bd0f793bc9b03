/** A self-contained HTML page with the chart and the text report. */
import type { Verdict } from '../scenario.js'
import { chartOf, escaped } from './chart.js'
import { summaryOf } from './summary.js'
import { reportText } from './text.js'

export function pageOf (verdicts: readonly Verdict[]): string {
  return `<!doctype html>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Millpond under faults</title>
<style>
body { font: 15px/1.5 system-ui, sans-serif; margin: 2rem auto; max-width: 1240px; padding: 0 1rem }
pre { overflow-x: auto; white-space: pre-wrap }
svg { max-width: 100%; height: auto }
@media (prefers-color-scheme: dark) { body { background: #16181c; color: #ddd } }
</style>
<h1>Millpond under faults</h1>
${verdicts.map(sectionOf).join('\n')}
`
}

function sectionOf (verdict: Verdict): string {
  return `<section>
<h2>${escaped(verdict.scenario)}</h2>
${chartOf(verdict)}
<p>The line is the end of the writing. Failed calls are counted when they fail: a late one up to
8 s after it was made.</p>
<pre>${escaped(reportText(summaryOf(verdict)))}</pre>
</section>`
}
