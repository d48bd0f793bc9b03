// Draws the samples of the example as an SVG with two panels: the backlog and the age.

interface Measured {
  readonly backlog: number
  readonly ageMs: number
}

export interface Sample {
  readonly seconds: number
  readonly kafka: Measured
  readonly millpond: Measured
}

const [WIDTH, HEIGHT] = [440, 300]
const [LEFT, RIGHT, TOP, BOTTOM] = [72, 420, 44, 250]
const LINES = [['kafka', 'Kafka', '#c2410c'], ['millpond', 'Millpond', '#1d4ed8']] as const

const shown = (value: number): string => value.toLocaleString('en', { maximumFractionDigits: 1 })

/** Round numbers from 0 to at least `most`. */
function ticksUpTo (most: number): number[] {
  const least = Math.max(most, 1) / 6
  const step = [1, 2, 5, 10].map(it => it * 10 ** Math.floor(Math.log10(least)))
    .find(it => it >= least) as number
  return Array.from({ length: Math.ceil(Math.max(most, 1) / step) + 1 }, (_, i) => i * step)
}

function text (x: number, y: number, anchor: string, words: string, style = ''): string {
  return `<text x="${x.toFixed(1)}" y="${y.toFixed(1)}" text-anchor="${anchor}"${style}>` +
    `${words}</text>`
}

function panelOf (
  samples: readonly Sample[],
  title: string,
  valueOf: (measured: Measured) => number
): string {
  const mostOf = (side: 'kafka' | 'millpond'): number =>
    Math.max(...samples.map(it => valueOf(it[side])))
  const end = Math.max(1, ...samples.map(it => it.seconds))
  const ticks = ticksUpTo(Math.max(mostOf('kafka'), mostOf('millpond')))
  const x = (seconds: number): number => LEFT + (RIGHT - LEFT) * seconds / end
  const y = (value: number): number => BOTTOM - (BOTTOM - TOP) * value / (ticks.at(-1) as number)
  return [
    text(LEFT, 24, 'start', title, ' font-weight="bold"'),
    ...ticks.flatMap(tick => [
      `<path d="M${LEFT} ${y(tick).toFixed(1)}H${RIGHT}" stroke="#e5e7eb"/>`,
      text(LEFT - 8, y(tick) + 4, 'end', shown(tick))
    ]),
    ...ticksUpTo(Math.floor(end)).filter(tick => tick <= end)
      .map(tick => text(x(tick), BOTTOM + 18, 'middle', shown(tick))),
    text((LEFT + RIGHT) / 2, BOTTOM + 38, 'middle', 'seconds since the start'),
    ...LINES.flatMap(([side, name, color], i) => {
      const points = samples.map(it =>
        [x(it.seconds), y(valueOf(it[side]))].map(at => at.toFixed(1)).join()
      )
      const label = `${name}: up to ${shown(mostOf(side))}`
      return [
        `<polyline points="${points.join(' ')}" fill="none" stroke="${color}" stroke-width="2"/>`,
        text(LEFT + 8, TOP + 16 + 18 * i, 'start', label, ` fill="${color}" font-weight="bold"`)
      ]
    })
  ].join('\n')
}

export function chartOf (samples: readonly Sample[]): string {
  const age = 'Age of what the slow job sees, in seconds'
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${2 * WIDTH} ${HEIGHT}" role="img"
font-family="system-ui, sans-serif" font-size="13" fill="#1f2937">
<title>The backlog of a slow Flink job, and the age of its input, with Kafka and Millpond</title>
<rect width="100%" height="100%" fill="#fff"/>
${panelOf(samples, 'Backlog of the slow job, in records', it => it.backlog)}
<g transform="translate(${WIDTH})">
${panelOf(samples, age, it => it.ageMs / 1000)}
</g>
</svg>
`
}
