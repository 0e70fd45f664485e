//! Test inputs for the hiding of passwords. The fuzz target `passwords` uses them too.

/// Connection strings with `password`, alone and as errors quote them.
pub(crate) fn spellings(password: &str) -> Vec<String> {
    let strings = [
        format!("postgres://u:{password}@h:5432/d"),
        format!("POSTGRESQL+psycopg://u@server:{password}@h/d?sslmode=require"),
        format!("postgres:/u:{password}@h"),
        format!("jdbc:postgresql://h:5432/d?user=u&password={password}&ssl=true"),
        format!("postgres://h/d?options=password%3D{password}"),
        format!("host=h password={password} user=u"),
        format!("host='h' sslpassword = '{password}'"),
        format!("Server=h;User Id=u;Pwd={password};"),
        format!("PGPASSWORD={password}"),
        format!("{{\"host\": \"h\", \"password\": \"{password}\"}}"),
    ];
    let quoted = strings.into_iter().flat_map(|it| {
        [
            format!("invalid value '{it}' for '--to <TO>'"),
            format!("{it:?} is not a URL"),
            format!("can't read {it}: not found"),
            it,
        ]
    });
    quoted.collect()
}
